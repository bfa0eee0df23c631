//! Imported events.

use super::{counts, start};
use serde_json::json;

#[tokio::test]
async fn events_keep_their_state_owner_and_notes_and_never_return() {
    let (world, source, now) = start().await;
    let embedded = format!(
        "[{{\"id_user\":\"bo\",\"utimestamp\":{now},\"action\":\"Added comment\",\"comment\":\"a\nb\"}}]"
    );
    let mut events = json!([
        { "evento": "Caf&eacute;", "id_agentmodule": 1, "estado": 2, "owner_user": "al", "event_type": "going_up_normal" },
        { "evento": "json", "user_comment": embedded, "event_type": "system" },
        { "evento": "html", "user_comment": "<b>Checked</b><br><div>1 < 2 &amp; 🔥</div>", "event_type": "system" },
        { "evento": "gone", "id_agentmodule": 9, "event_type": "going_unknown" },
    ]);
    for event in events.as_array_mut().unwrap() {
        (event["utimestamp"], event["id_agente"], event["id_grupo"]) = (json!(now - 60), json!(1), json!(20));
    }
    source.insert("tevento", events).await;
    assert_eq!(counts(&source.import(&world).await, "event"), [4, 0, 0]);
    let stored = "SELECT source_id, event, status, event_type, id_agent>0, id_agent_module>0 FROM tevent \
        JOIN tpandora_event USING (id_event) JOIN tgroup g USING (id_group) WHERE g.name='Plant' ORDER BY id_event";
    assert_eq!(
        world.db.rows(stored).await.unwrap(),
        [
            "1|Café|2|going_down_normal|1|1",
            "2|json|0|system|1|0",
            "3|html|0|system|1|0",
            "4|gone|0|going_unknown|0|0"
        ]
    );

    let comment = json!([{ "id_event": 1, "utimestamp": now, "id_user": "al", "action": "Validated", "comment": "done" }]);
    source.insert("tevent_comment", comment).await;
    source.db.execute("UPDATE tevento SET estado=1 WHERE id_evento=1").await.unwrap();
    world
        .db
        .execute("DELETE FROM tevent WHERE event='gone'; DELETE FROM tpandora_event WHERE source_id=4")
        .await
        .unwrap();
    // The second time, a user has reopened the event in Elpis.
    for status in ["1", "0"] {
        assert_eq!(counts(&source.import(&world).await, "event"), [0, 4, 0]);
        let statuses = "SELECT status FROM tevent WHERE source LIKE 'pandora:%' ORDER BY id_event";
        assert_eq!(world.db.rows(statuses).await.unwrap(), [status, "0", "0"]);
        assert_eq!(
            world.db.rows("SELECT id_user, note FROM tevent_note ORDER BY id_note").await.unwrap(),
            ["Pandora FMS|Owner: al", "bo|a\nb", "Pandora FMS|Checked\n1 < 2 & 🔥", "al|Validated: done"]
        );
        world.db.execute("UPDATE tevent SET status=0").await.unwrap();
    }
}
