//! Tests that every channel that received a trigger gets exactly one resolve, however the problem ends.

use super::*;

impl World {
    /// Returns the channel, state and resolution of every resolve notification.
    async fn resolves(&self) -> Vec<String> {
        let sql = "SELECT id_alert_action, state, COALESCE(JSON_VALUE(news, '$.resolution'), '') FROM tmessage \
            WHERE kind='recovered' ORDER BY id_agent_module, id_alert_action";
        self.db.rows(sql).await.unwrap()
    }

    async fn resolve_orphans(&self) -> usize {
        self.store.resolve_orphaned_alerts(&self.worker, NOW_MS).await.unwrap()
    }

    async fn add_channel(&self, name: &str) {
        let put = PutChannel { name: name.into(), values: setting_values(&[("to", "ops@example.org")]) };
        self.store.run_command(&self.operator, &put, NOW).await.unwrap();
    }
}

#[tokio::test]
async fn deleting_a_module_or_an_agent_resolves_its_alerts_and_cancels_their_escalations() {
    let mut world = World::new().await;
    let (first, second) =
        (world.add_critical_module("first").await, world.add_critical_module("second").await);
    world.add_rule().await;
    world.fire_alert(&first, 1, 0, 0).await;
    world.fire_alert(&first, 2, 0, 900).await;
    assert_eq!(world.resolve_orphans().await, 0);

    world.store.run_command(&world.operator, &DeleteModule(first.id), NOW).await.unwrap();
    assert_eq!((world.resolve_orphans().await, world.resolve_orphans().await), (1, 0));
    let due = world.store.due_notifications(&world.worker, NOW_MS + 900_000, &[]).await.unwrap();
    let due: Vec<_> = due.iter().map(|one| (one.channel, one.kind, one.payload.module.as_str())).collect();
    assert_eq!(due, [(1, NotificationKind::Fired, "first"), (1, NotificationKind::Recovered, "first")]);

    // The data server has not seen the deletion yet, so it stores the same alert again, plus a new one.
    world.store.run_command(&world.operator, &DeleteAgent(second.agent), NOW).await.unwrap();
    world.fire_alert(&first, 1, 0, 0).await;
    world.fire_alert(&second, 1, 0, 0).await;
    assert_eq!(world.resolve_orphans().await, 2);
    assert_eq!(
        world.resolves().await,
        [
            "1|queued|the module was deleted",
            "2|dropped|the module was deleted",
            "1|queued|the agent was deleted"
        ]
    );
}

#[tokio::test]
async fn an_escalation_is_cancelled_even_before_the_deleted_modules_alert_is_resolved() {
    let mut world = World::new().await;
    let module = world.add_critical_module("ping").await;
    world.add_rule().await;
    world.fire_alert(&module, 1, 0, 900).await;
    let due = || world.store.due_notifications(&world.worker, NOW_MS + 900_000, &[]);
    assert_eq!(due().await.unwrap().len(), 1);
    world.store.run_command(&world.operator, &DeleteModule(module.id), NOW).await.unwrap();
    assert_eq!(due().await.unwrap().len(), 0);
}

#[tokio::test]
async fn deleting_a_rule_resolves_its_alerts_unless_it_has_no_recovery() {
    for (recovery, resolves) in [("yes", &["1|queued|the rule was deleted"][..]), ("no", &[])] {
        let mut world = World::new().await;
        let module = world.add_critical_module("ping").await;
        world.add_rule().await;
        let rule = PutRule { name: "All".into(), values: setting_values(&[("recovery", recovery)]) };
        world.store.run_command(&world.operator, &rule, NOW).await.unwrap();
        world.fire_alert(&module, 1, 0, 0).await;
        world.store.run_command(&world.operator, &DeleteRule("All".into()), NOW).await.unwrap();
        world.resolve_orphans().await;
        assert_eq!(world.resolves().await, resolves);
        assert_eq!(world.db.rows("SELECT COUNT(*) FROM talert_template_modules").await.unwrap(), ["0"]);
    }
}

#[tokio::test]
async fn the_fallback_channel_gets_the_resolve_of_a_trigger_that_failed() {
    let mut world = World::new().await;
    let module = world.add_critical_module("ping").await;
    world.add_rule().await;
    world.add_channel("Fallback").await;
    world.fire_alert(&module, 1, 0, 0).await;
    let (store, worker) = (world.store.clone(), world.worker.clone());
    let id = store.due_notifications(&worker, NOW_MS, &[]).await.unwrap()[0].id;
    store.queue_for_fallback(&worker, &[(id, 2)], NOW_MS).await.unwrap();
    let failed = DeliveryResult {
        ids: vec![id],
        state: DeliveryState::Failed,
        result: "404".into(),
        pending_recipients: String::new(),
    };
    store.record_delivery_results(&worker, &[failed]).await.unwrap();

    let mut batch = world.next_batch();
    batch
        .alerts
        .notifications
        .push(NewNotification { kind: NotificationKind::Recovered, ..trigger_notification(&module) });
    store.commit(&batch).await.unwrap();
    let due = store.due_notifications(&worker, NOW_MS, &[]).await.unwrap();
    let ids: Vec<Vec<u64>> = due.iter().map(|one| vec![one.id]).collect();
    store.claim_notifications(&worker, 2, &ids, true, NOW_MS).await.unwrap();
    assert_eq!(world.resolves().await, ["1|dropped|", "2|handing|"]);
}

#[tokio::test]
async fn removing_a_channel_from_a_rule_cancels_its_pending_escalation() {
    let mut world = World::new().await;
    let module = world.add_critical_module("ping").await;
    world.add_rule().await;
    world.add_channel("Manager").await;
    let notify =
        |channels: &str| PutRule { name: "All".into(), values: setting_values(&[("tell", channels)]) };
    world.store.run_command(&world.operator, &notify("Kim, Manager after 15 min"), NOW).await.unwrap();
    world.fire_alert(&module, 1, 0, 0).await;
    world.fire_alert(&module, 2, 0, 900).await;
    world.store.run_command(&world.operator, &notify("Kim"), NOW).await.unwrap();
    assert_eq!(world.notification_states().await, ["queued|0|0", "dropped|0|0"]);
}

impl World {
    /// Records one delivery attempt through `channel` for all due notifications, and returns their IDs.
    pub(super) async fn attempt_delivery(&self, channel: u32, outcome: DeliveryState) -> Vec<u64> {
        let due = self.store.due_notifications(&self.worker, NOW_MS, &[]).await.unwrap();
        let ids: Vec<u64> = due.iter().map(|one| one.id).collect();
        let groups: Vec<Vec<u64>> = ids.iter().map(|id| vec![*id]).collect();
        self.store.claim_notifications(&self.worker, channel, &groups, true, NOW_MS).await.unwrap();
        let result = DeliveryResult {
            ids: ids.clone(),
            state: outcome,
            result: String::new(),
            pending_recipients: String::new(),
        };
        self.store.record_delivery_results(&self.worker, &[result]).await.unwrap();
        ids
    }

    async fn queue(&mut self, notification: NewNotification) {
        let mut batch = self.next_batch();
        batch.alerts.notifications.push(notification);
        self.store.commit(&batch).await.unwrap();
    }

    /// Returns the channel and kind of each due notification.
    async fn due(&self) -> Vec<(u32, NotificationKind)> {
        let due = self.store.due_notifications(&self.worker, NOW_MS, &[]).await.unwrap();
        due.iter().map(|one| (one.channel, one.kind)).collect()
    }
}

#[tokio::test]
async fn a_fallback_does_not_wait_for_the_escalation_to_the_same_channel() {
    let mut world = World::new().await;
    let module = world.add_critical_module("ping").await;
    world.add_rule().await;
    world.add_channel("Manager").await;
    world.fire_alert(&module, 1, 0, 0).await;
    world.fire_alert(&module, 2, 0, 3_600).await;
    let failed = world.attempt_delivery(1, DeliveryState::Failed).await;
    assert_eq!(world.due().await, []);
    world.store.queue_for_fallback(&world.worker, &[(failed[0], 2)], NOW_MS).await.unwrap();
    assert_eq!(world.due().await, [(2, NotificationKind::Fired)]);
}

#[tokio::test]
async fn every_member_of_a_rotation_who_received_a_trigger_gets_the_resolve() {
    let mut world = World::new().await;
    let module = world.add_critical_module("ping").await;
    world.add_rule().await;
    world.add_channel("First shift").await;
    world.add_channel("Second shift").await;
    world.fire_alert(&module, 1, 0, 0).await;
    world.attempt_delivery(2, DeliveryState::Sent(NOW_MS)).await;
    world.queue(NewNotification { firings: 2, ..trigger_notification(&module) }).await;
    world.attempt_delivery(3, DeliveryState::Sent(NOW_MS)).await;

    world.queue(NewNotification { kind: NotificationKind::Recovered, ..trigger_notification(&module) }).await;
    let due = world.store.due_notifications(&world.worker, NOW_MS, &[]).await.unwrap();
    assert_eq!(due.iter().map(|one| one.member).collect::<Vec<_>>(), [Some(3)]);
    world.attempt_delivery(3, DeliveryState::Sent(NOW_MS)).await;
    assert_eq!(world.due().await, [(2, NotificationKind::Recovered)]);
    world.attempt_delivery(2, DeliveryState::Sent(NOW_MS)).await;
    assert_eq!(world.resolves().await, ["1|sent|", "2|sent|"]);
}

#[tokio::test]
async fn resent_trigger_is_followed_by_its_resolve_and_fixing_the_channel_retries_it() {
    let mut world = World::new().await;
    let module = world.add_critical_module("ping").await;
    world.add_rule().await;
    world.fire_alert(&module, 1, 0, 0).await;
    let failed = world.attempt_delivery(1, DeliveryState::Failed).await;
    world.queue(NewNotification { kind: NotificationKind::Recovered, ..trigger_notification(&module) }).await;
    assert_eq!(world.due().await, []);
    let resend = elpis_store::ReviewNotification::Resend(failed[0], NOW_MS);
    world.store.run_command(&world.operator, &resend, NOW).await.unwrap();
    assert_eq!(world.due().await, [(1, NotificationKind::Fired), (1, NotificationKind::Recovered)]);

    world.db.execute("UPDATE tmessage SET tries=1, state=IF(kind='fired', 'sent', 'failed')").await.unwrap();
    let repair = PutChannel { name: "Kim".into(), values: setting_values(&[("to", "new@example.org")]) };
    world.store.run_command(&world.operator, &repair, NOW).await.unwrap();
    assert_eq!(world.due().await, [(1, NotificationKind::Recovered)]);
}
