-- A small source for the import preview, with only the columns that it needs.
CREATE DATABASE pandora;
USE pandora;
CREATE USER reader@'127.0.0.1' IDENTIFIED BY 'example';
GRANT SELECT ON pandora.* TO reader@'127.0.0.1';
CREATE TABLE tconfig SELECT 1 id_config, 'timezone' token, 'UTC' value;
CREATE TABLE tgrupo SELECT seq id_grupo, ELT(seq, 'Madrid', 'Berlin', 'Lisbon') nombre FROM seq_1_to_3;
CREATE TABLE tagente SELECT seq id_agente, CONCAT('branch-', seq) nombre, 1 + seq % 3 id_grupo, 1 modo, 300 intervalo FROM seq_1_to_24;
CREATE TABLE tagente_modulo SELECT id_agente * 10 + seq id_agente_modulo, id_agente, ELT(seq, 'CPU', 'Memory', 'Disk', 'Users') nombre, 1 id_tipo_modulo, 1 id_modulo, 1 history_data, 0 delete_pending, 0 disabled FROM tagente, seq_1_to_4;
CREATE TABLE tagente_estado SELECT id_agente_modulo id_agente_estado, id_agente_modulo, '12' datos, 0 estado, UNIX_TIMESTAMP() utimestamp FROM tagente_modulo;
CREATE TABLE tagente_datos (KEY (id_agente_modulo, utimestamp)) SELECT id_agente_modulo, seq * 1e0 datos, UNIX_TIMESTAMP() - seq * 300 utimestamp FROM tagente_modulo, seq_1_to_48;
CREATE TABLE tagente_datos_string (id_agente_modulo INT, datos TEXT, utimestamp BIGINT);
CREATE TABLE tevento (id_evento BIGINT, id_agente INT, id_agentmodule INT, id_alert_am INT, event_type TEXT, utimestamp BIGINT);
CREATE TABLE talert_commands SELECT 1 id, 'eMail' name, 1 internal, '' command UNION SELECT 2, 'Siren', 0, 'siren --on';
CREATE TABLE talert_actions SELECT 1 id, 'Mail the branch' name, 1 id_alert_command, 'branch@example.org' field1 UNION SELECT 2, 'Sound the siren', 2, '';
