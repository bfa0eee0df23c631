-- Directories and single sign-on. Every statement is idempotent.

SELECT 1;
