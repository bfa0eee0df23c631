-- API tokens. Every statement is idempotent.

SELECT 1;
