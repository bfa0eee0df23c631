-- The groups that own channels and other shared objects. Every statement is idempotent.

SELECT 1;
