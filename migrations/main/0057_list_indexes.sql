-- Lists the modules that are not normal without reading their rows. Like the index that it replaces, it is written only
-- when a status changes.
ALTER TABLE tmodule_state ADD KEY IF NOT EXISTS problems (status, id_agent, last_status_change), DROP KEY /*M! IF EXISTS */ status;

-- Lists the checks without reading all modules.
ALTER TABLE tagent_module ADD KEY IF NOT EXISTS server_type (id_module, id_agent);
