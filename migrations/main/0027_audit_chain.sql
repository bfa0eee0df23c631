-- The hash chain of the audit log. Every statement is idempotent.

SELECT 1;
