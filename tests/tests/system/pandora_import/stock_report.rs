//! A Pandora FMS agent reports to its imported agent. Its configuration contradicts what was set in the console.

use crate::support::dev::DevCluster;
use elpis_store::testdb::TestDb;
use std::time::Duration;

const SOURCE: &str = "
    USE pandora;
    ALTER TABLE tagente MODIFY nombre TEXT, ADD id_parent INT;
    INSERT INTO tagente (id_agente, nombre, id_grupo, modo, intervalo, id_parent) VALUES (2, 'till-1', 20, 1, 300, 1);
    ALTER TABLE tagente_modulo ADD min_critical INT, ADD post_process DOUBLE, ADD module_interval INT;
    INSERT INTO tagente_modulo (id_agente_modulo, id_agente, nombre, min_critical, post_process, module_interval)
        VALUES (4, 2, 'Caf&eacute;&#x20;queue', 90, 10, 600);
    CREATE TABLE ttag SELECT 1 AS id_tag, 'sales' AS name;
    CREATE TABLE ttag_module SELECT 1 AS id_tag, 4 AS id_agente_modulo;
    CREATE TABLE talert_commands SELECT 1 AS id, 'Horn' AS name;
    CREATE TABLE talert_actions SELECT 1 AS id, 'Pager' AS name, 1 AS id_alert_command;
    CREATE TABLE talert_templates SELECT 1 AS id, 'Overload' AS name, 'critical' AS type, 1 AS id_alert_action, 1 AS max_alerts,
        3600 AS time_threshold, 4 AS priority, 1 AS monday, 1 AS tuesday, 1 AS wednesday, 1 AS thursday, 1 AS friday,
        1 AS saturday, 1 AS sunday;
    CREATE TABLE talert_template_modules SELECT 1 AS id, 4 AS id_agent_module, 1 AS id_alert_template";

const REPORT: &str = "<?xml version='1.0' encoding='UTF-8'?>
<agent_data description='' group='Servers' os_name='linux' os_version='Debian 12' interval='300' version='7.0NG.776(Build 240328)'
  agent_name='till-1' agent_alias='till' timezone_offset='0' custom_id='' url_address='' parent_agent_name='router'>
<module>
  <name><![CDATA[Café Queue]]></name><description><![CDATA[Waiting orders]]></description><type>generic_data</type>
  <module_interval>2</module_interval><min_critical>500</min_critical><post_process>2</post_process>
  <module_group>Application</module_group><tags><![CDATA[dmz]]></tags><data><![CDATA[9.5]]></data>
</module>
</agent_data>";

pub(super) async fn assert_imported_settings_apply(dev: &DevCluster, source: &TestDb) {
    source.execute(SOURCE).await.unwrap();
    source.execute("INSERT INTO pandora.tagente VALUES (3, 'router', 20, 1, 300, 0)").await.unwrap();
    dev.run(&["import", "pandora"]);
    let (file, server) = (dev.dir().join("till-1.1.data"), dev.env("ELPIS_TENTACLE_1"));
    std::fs::write(&file, REPORT).unwrap();
    dev.run(&["tentacle-client", "send", "--server", &server, file.to_str().unwrap()]);

    // The rule fires only with the imported multiplier, threshold and tag.
    let fired = "SELECT COUNT(*) FROM talert_template_modules JOIN tagent_module m USING (id_agent_module) \
        JOIN talert_templates t ON t.id=id_alert_template WHERE t.name='Overload' AND times_fired>0 AND m.description='Waiting orders'";
    dev.wait_until("the imported rule fires", Duration::from_secs(60), || dev.count(fired) == 1);
    let stored = "USE elpis; SELECT g.name, p.name, a.os_version, m.min_critical, m.post_process, m.module_interval FROM tagent a \
        JOIN tgroup g USING (id_group) JOIN tagent p ON p.id_agent=a.id_parent JOIN tagent_module m ON m.id_agent=a.id_agent \
        WHERE a.name='till-1'";
    assert_eq!(dev.sql(stored), ["Shop\tweb-1\tDebian 12\t90\t10\t600"]);
    for tag in ["alert:overload", "sales", "dmz"] {
        assert_eq!(dev.json(&["module", "list", "--tag", tag])[0]["name"], "Café queue", "{tag}");
    }
}
