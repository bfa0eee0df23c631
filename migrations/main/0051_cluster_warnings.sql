-- Adds the default rule for the cluster's warnings where the rule Critical covers the cluster, with the same channels
-- and hours, unless another rule already covers those warnings.
INSERT INTO talert_templates (name, disabled, agents, type, min_alerts, time_threshold, priority, monday, tuesday,
  wednesday, thursday, friday, saturday, sunday, time_from, time_to, recovery_notify, tells, gather)
SELECT 'Cluster warnings', c.disabled, 'elpis-self-monitoring', 'warning', 14, 604800, 3, c.monday, c.tuesday,
  c.wednesday, c.thursday, c.friday, c.saturday, c.sunday, c.time_from, c.time_to, c.recovery_notify, c.tells, c.gather
FROM talert_templates c LEFT JOIN talert_templates w ON w.name='Cluster warnings'
  OR (w.type IN ('warning', 'not normal') AND w.disabled=0 AND w.modules IN ('', '*') AND w.id_group=0
    AND w.agents IN ('', '*', 'elpis-self-monitoring'))
WHERE c.name='Critical' AND c.type='critical' AND c.modules IN ('', '*') AND c.agents IN ('', '*') AND c.id_group=0
  AND w.id IS NULL;

UPDATE tconfig SET value=CAST(value AS UNSIGNED)+1 WHERE token='alerts_revision';
