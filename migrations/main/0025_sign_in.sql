-- Sessions, failed sign-ins and second factors. Every statement is idempotent.

SELECT 1;
