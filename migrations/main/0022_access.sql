-- Roles, and their grants to users. Every statement is idempotent.

SELECT 1;
