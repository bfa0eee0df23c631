//! Reads what rules, report schedules, share links, compound alerts and derived modules deliver, and to whom.

use super::decision::{self, Carrier, Exposure, Flow, Part, is_providers};
use super::tree::Tree;
use crate::admin::access::access_of_users;
use crate::db::command::lookup::GROUP_TREE;
use crate::db::group_limit::GroupLimit;
use crate::db::keep_alive::KeepAlive;
use crate::db::owner;
use crate::db::statements::statements;
use crate::monitoring::alerts::rules::load_bare_rules;
use crate::monitoring::alerts::{compounds, outbox, read_channels};
use crate::monitoring::derived::definitions_with_inputs;
use crate::reporting::dashboards::Widget;
use crate::reporting::maps::{self, ItemKind, Map};
use crate::reporting::reports::{self, Report};
use crate::reporting::share_links::{self, SharedObject};
use crate::{CompoundAlert, NotificationChannel, Scope, StoreError};
use elpis_access::Permission;
use elpis_derived::{Definition, Snapshot};
use elpis_monitor::alert::Rule;
use elpis_monitor::channel::Target;
use elpis_monitor::{AgentId, ModuleId};
use sqlx::mysql::MySqlConnection;
use std::collections::{BTreeMap, BTreeSet};

statements! {
    /// Disabled schedules count, because they can be sent on request.
    SCHEDULES = "SELECT s.id_schedule, s.name, u.id_user, s.report, s.recipients, s.group_limit \
        FROM treport_schedule s JOIN tuser u ON u.id_user=s.id_user AND u.registered=s.registered AND u.disabled<>1";
    SHARED_DASHBOARDS = "SELECT id_dashboard, widgets FROM tdashboard \
        WHERE id_dashboard IN (SELECT id_object FROM tshare_link WHERE object_type='dashboard')";
    STATUS_PAGE_GROUPS = "SELECT id_page, id_group FROM tstatus_page WHERE id_group<>0";
    GRAPH_GROUPS = "SELECT DISTINCT s.id_graph, a.id_group FROM tgraph_source s \
        JOIN tagent_module m ON m.id_agent_module=s.id_agent_module AND m.delete_pending=0 JOIN tagent a ON a.id_agent=m.id_agent";
    COMPOUND_AGENTS = "SELECT c.id_agent_module, m.id_agent FROM talert_compound c \
        STRAIGHT_JOIN tagent_module m ON m.id_agent_module=c.id_agent_module \
        UNION SELECT c.id_agent_module, m.id_agent FROM talert_compound c \
        STRAIGHT_JOIN talert_compound_elements e ON e.id_alert_compound=c.id \
        STRAIGHT_JOIN tagent_module m ON m.id_agent_module=e.id_agent_module";
    GRAPH_AGENTS = "SELECT DISTINCT s.id_graph, m.id_agent FROM tgraph_source s \
        STRAIGHT_JOIN tagent_module m ON m.id_agent_module=s.id_agent_module";
    MAP_AGENTS = "SELECT d.id_layout, d.id_object FROM tlayout_data d WHERE d.type='agent' \
        UNION SELECT d.id_layout, m.id_agent FROM tlayout_data d \
        STRAIGHT_JOIN tagent_module m ON m.id_agent_module=d.id_object WHERE d.type IN ('module', 'line')";
}

/// Returns the compound alerts, saved graphs and maps that have one of the agents in `parts`, or one of their modules.
pub(super) async fn showing_agents(
    c: &mut MySqlConnection,
    parts: &BTreeSet<Part>,
) -> Result<Vec<Part>, sqlx::Error> {
    let compounds: Vec<(u32, u32)> = sqlx::query_as(COMPOUND_AGENTS).fetch_all(&mut *c).await?;
    let graphs: Vec<(u32, u32)> = sqlx::query_as(GRAPH_AGENTS).fetch_all(&mut *c).await?;
    let maps: Vec<(u32, u32)> = sqlx::query_as(MAP_AGENTS).fetch_all(c).await?;
    let compounds = compounds.into_iter().map(|(id, agent)| (Part::Compound(id), agent));
    let graphs = graphs.into_iter().map(|(id, agent)| (Part::Graph(id), agent));
    let maps = maps.into_iter().map(|(id, agent)| (Part::Map(id), agent));
    let all = compounds.chain(graphs).chain(maps);
    Ok(all.filter(|(_, agent)| parts.contains(&Part::Agent(*agent))).map(|(part, _)| part).collect())
}

/// Returns the current exposures by these carriers.
pub(super) async fn exposures(
    c: &mut MySqlConnection,
    carriers: &[Carrier],
    now: i64,
) -> Result<Vec<Exposure>, StoreError> {
    let tree = Tree::new(sqlx::query_as(GROUP_TREE).fetch_all(&mut *c).await?);
    let mut flows = Vec::new();
    if carriers.contains(&Carrier::Rule) {
        flows.extend(Box::pin(of_rules(c, now)).await?);
    }
    if carriers.contains(&Carrier::Schedule) {
        flows.extend(Box::pin(of_schedules(c, &tree)).await?);
    }
    if carriers.contains(&Carrier::ShareLink) {
        flows.extend(Box::pin(of_links(c, &tree, now)).await?);
    }
    if carriers.contains(&Carrier::Compound) {
        flows.extend(compounds(c).await?.into_iter().map(of_compound));
    }
    if carriers.contains(&Carrier::Derived) {
        let (definitions, snapshot) = Box::pin(definitions_with_inputs(c)).await?;
        for (id, definition) in &definitions {
            flows.extend(of_derived(*id, definition, &snapshot, &tree));
        }
    }
    Ok(decision::exposures(flows, &tree))
}

async fn of_rules(c: &mut MySqlConnection, now: i64) -> Result<Vec<Flow>, StoreError> {
    if owner::read(c, owner::CHANNEL_OWNERS).await?.is_empty() {
        return Ok(Vec::new());
    }
    let channels = read_channels(c, outbox::CHANNELS).await?;
    let rules = load_bare_rules(c).await?;
    Ok(rules.iter().filter(|rule| rule.notifies()).flat_map(|rule| of_rule(rule, &channels, now)).collect())
}

/// Returns a flow for each channel that the rule reaches in any step, also through rotations and fallbacks.
pub(super) fn of_rule(rule: &Rule, channels: &[NotificationChannel], now: i64) -> Vec<Flow> {
    let mut pending: Vec<&NotificationChannel> =
        channels.iter().filter(|one| rule.channels.iter().any(|step| step.channel == one.id)).collect();
    let (mut parts, mut reached) = (BTreeSet::from([Part::Rule(rule.id)]), Vec::new());
    while let Some(channel) = pending.pop() {
        if parts.insert(Part::channel(&channel.name)) {
            pending.extend(channel.successors(channels, now));
            reached.push(channel);
        }
    }
    let groups = &rule.scope.groups;
    let data = if groups.is_empty() { Scope::All } else { Scope::of(groups.iter().map(|group| group.0)) };
    let flow = |channel: &NotificationChannel| Flow {
        carrier: Carrier::Rule,
        id: rule.id,
        name: rule.template.name.clone(),
        receiver: channel.name.clone(),
        owner: channel.owner.id,
        recipients: recipients_of(channel),
        data: data.clone(),
        parts: parts.clone(),
    };
    reached.into_iter().map(flow).collect()
}

fn recipients_of(channel: &NotificationChannel) -> BTreeSet<String> {
    match Target::parse(&channel.target, &channel.service) {
        Ok(Target::Email(mailboxes)) => mailboxes.iter().map(|one| one.address.to_lowercase()).collect(),
        Ok(Target::Sms(sms)) => sms.numbers.into_iter().collect(),
        // Each member has its own flow.
        Ok(Target::Rotation(_)) => BTreeSet::new(),
        // Any part of such a target may select who reads it.
        Ok(Target::Webhook(_) | Target::SyslogSnmp(_) | Target::Command(_)) | Err(_) => {
            [channel.target.clone()].into()
        }
    }
}

fn of_compound(alert: CompoundAlert) -> Flow {
    Flow {
        carrier: Carrier::Compound,
        id: alert.module.0,
        name: alert.name,
        receiver: alert.agent,
        owner: alert.agent_group,
        recipients: BTreeSet::new(),
        data: Scope::of(alert.groups),
        parts: [Part::Compound(alert.module.0)].into(),
    }
}

/// An input that is derived itself counts as data of its own group, because it has its own flow.
fn of_derived(id: ModuleId, definition: &Definition, snapshot: &Snapshot, tree: &Tree) -> Option<Flow> {
    let own = snapshot.modules.get(&id)?;
    let modules = definition.modules().filter_map(|input| snapshot.modules.get(&input));
    let agents =
        definition.agents().filter_map(|input| snapshot.agents.get(&input).map(|one| (input, one.group)));
    let inputs: BTreeMap<AgentId, u32> = modules.map(|one| (one.agent, one.group)).chain(agents).collect();
    let roots: Option<Vec<u32>> =
        definition.patterns().map(|pattern| pattern.group.as_ref().map(|group| group.id)).collect();
    let named =
        roots.map_or(Scope::All, |roots| Scope::of(inputs.values().copied().chain(tree.subtrees(roots))));
    let readable = definition.author_groups.as_ref().map_or(Scope::All, |groups| {
        Scope::of(groups.iter().copied().filter(|group| snapshot.groups.name(*group).is_some()))
    });
    let mut parts = BTreeSet::from([Part::Derived(id.0), Part::Agent(own.agent.0)]);
    parts.extend(inputs.keys().map(|agent| Part::Agent(agent.0)));
    Some(Flow {
        carrier: Carrier::Derived,
        id: id.0,
        name: own.name.clone(),
        receiver: own.agent_name.clone(),
        owner: own.group,
        recipients: BTreeSet::new(),
        data: named.intersection(&readable),
        parts,
    })
}

/// A row of [`SCHEDULES`].
type ScheduleRow = (u32, String, String, String, String, Option<String>);

async fn of_schedules(c: &mut MySqlConnection, tree: &Tree) -> Result<Vec<Flow>, StoreError> {
    let rows: Vec<ScheduleRow> = sqlx::query_as(SCHEDULES).fetch_all(&mut *c).await?;
    if rows.is_empty() {
        return Ok(Vec::new());
    }
    let channels = read_channels(c, outbox::CHANNELS).await?;
    let mut by_address = BTreeMap::<String, Vec<&NotificationChannel>>::new();
    for channel in &channels {
        for address in recipients_of(channel) {
            by_address.entry(address).or_default().push(channel);
        }
    }
    by_address.retain(|_, channels| !channels.iter().any(|one| is_providers(one.owner.id)));
    let mut reports = reports::read_stored(c, &Scope::All, None).await?;
    reports.retain(|report| rows.iter().any(|(.., key, _, _)| key.parse() == Ok(report.summary.id)));
    let names: Vec<&str> = rows.iter().map(|(_, _, user, ..)| user.as_str()).collect();
    let users = access_of_users(c, &names).await?;
    let maps: Vec<u32> =
        reports.iter().flat_map(|report| &report.items).filter_map(|item| item.source.map_id).collect();
    let sources = Sources::read(c, tree, &maps).await?;
    let (mut flows, mut keep_alive) = (Vec::new(), KeepAlive::start());
    for (id, name, user, key, to, limit) in rows {
        keep_alive.tick(c).await?;
        let Some(access) = users.get(&user) else { continue };
        let view = GroupLimit::parse(limit.as_deref()).apply(&access.scope(Permission::View), &tree.parents);
        let mut parts = BTreeSet::from([Part::Schedule(id), Part::user(&user), Part::Roles]);
        let (receiver, owner, data) = match reports.iter().find(|one| key.parse() == Ok(one.summary.id)) {
            Some(Report { summary, items }) if view.contains(summary.group_id.0) => {
                parts.insert(Part::Report(summary.id));
                let data = sources.shown(items, None, &mut parts).intersection(&view);
                (summary.name.clone(), summary.group_id.0, data)
            }
            // A built-in report belongs to no group, and shows all that its owner views.
            None if key.parse::<u32>().is_err() => (key, 0, view),
            // The report cannot be generated.
            _ => continue,
        };
        let recipients = to.split(',').filter(|one| !one.is_empty()).map(str::to_lowercase).collect();
        let flow = Flow { carrier: Carrier::Schedule, id, name, receiver, owner, recipients, data, parts };
        let mailing = |address: &String| of_mailing(&flow, address, by_address.get(address)?, tree);
        flows.extend(flow.recipients.iter().filter_map(mailing));
        flows.push(flow);
    }
    Ok(flows)
}

/// Returns what a schedule delivers to an address that only groups have in their `channels`. It may get the data of each of
/// those groups. If the report belongs to one of them, the schedule's own flow says it all.
fn of_mailing(
    schedule: &Flow,
    address: &str,
    channels: &[&NotificationChannel],
    tree: &Tree,
) -> Option<Flow> {
    let (first, own) = (channels.first()?, tree.subtrees(channels.iter().map(|one| one.owner.id)));
    let data = match &schedule.data {
        _ if own.contains(&schedule.owner) => return None,
        Scope::All => Scope::All,
        Scope::Groups(groups) => Scope::of(groups.difference(&own).copied()),
    };
    Some(Flow {
        carrier: Carrier::Mailing,
        id: schedule.id,
        name: schedule.name.clone(),
        receiver: first.name.clone(),
        owner: first.owner.id,
        recipients: [address.to_owned()].into(),
        data,
        parts: schedule
            .parts
            .iter()
            .cloned()
            .chain(channels.iter().map(|one| Part::channel(&one.name)))
            .collect(),
    })
}

async fn of_links(c: &mut MySqlConnection, tree: &Tree, now: i64) -> Result<Vec<Flow>, StoreError> {
    let mut links = share_links::usable(c, &tree.parents, now).await?;
    links.retain(|link| !is_providers(link.group_id.0));
    if links.is_empty() {
        return Ok(Vec::new());
    }
    let rows: Vec<(u32, String)> = sqlx::query_as(SHARED_DASHBOARDS).fetch_all(&mut *c).await?;
    let (mut dashboards, mut maps, mut keep_alive) = (BTreeMap::new(), Vec::new(), KeepAlive::start());
    for (id, json) in rows {
        keep_alive.tick(c).await?;
        let widgets: Vec<Widget> =
            serde_json::from_str(&json).map_err(|error| sqlx::Error::Decode(error.into()))?;
        maps.extend(widgets.iter().filter_map(|widget| widget.source.map_id));
        dashboards.insert(id, widgets);
    }
    for link in &links {
        if let SharedObject::Map(id) = link.object {
            maps.push(id);
        }
    }
    let sources = Sources::read(c, tree, &maps).await?;
    let mut flows = Vec::new();
    for link in links {
        keep_alive.tick(c).await?;
        let mut parts = BTreeSet::from([Part::ShareLink(link.id), Part::user(&link.user), Part::Roles]);
        let shown = match link.object {
            SharedObject::Dashboard(id) => {
                parts.insert(Part::Dashboard(id));
                sources.shown(dashboards.get(&id).map_or(&[][..], Vec::as_slice), None, &mut parts)
            }
            SharedObject::Map(id) => sources.shown(&[], Some(id), &mut parts),
        };
        flows.push(Flow {
            carrier: Carrier::ShareLink,
            id: link.id,
            name: link.label,
            receiver: link.object_name,
            owner: link.group_id.0,
            recipients: BTreeSet::new(),
            data: shown.intersection(&link.scope),
            parts,
        });
    }
    Ok(flows)
}

/// Determines which groups widgets and maps show to a reader of all groups.
struct Sources<'a> {
    tree: &'a Tree,
    maps: BTreeMap<u32, Map>,
    /// The groups of each saved graph's modules.
    graphs: BTreeMap<u32, Vec<u32>>,
    /// The group of each status page that is limited to one.
    status_pages: BTreeMap<u32, u32>,
}

impl<'a> Sources<'a> {
    /// Of the maps, it reads only these and those nested in them.
    async fn read(c: &mut MySqlConnection, tree: &'a Tree, maps: &[u32]) -> Result<Sources<'a>, sqlx::Error> {
        let maps = maps::read(c, &Scope::All, Some(maps)).await?;
        let maps: BTreeMap<u32, Map> = maps.into_iter().map(|map| (map.id, map)).collect();
        let rows: Vec<(u32, u32)> = sqlx::query_as(GRAPH_GROUPS).fetch_all(&mut *c).await?;
        let mut graphs = BTreeMap::<u32, Vec<u32>>::new();
        for (graph, group) in rows {
            graphs.entry(graph).or_default().push(group);
        }
        let pages: Vec<(u32, u32)> = sqlx::query_as(STATUS_PAGE_GROUPS).fetch_all(c).await?;
        Ok(Sources { tree, maps, graphs, status_pages: pages.into_iter().collect() })
    }

    /// Returns the groups that these widgets and this map show, and adds what that depends on to `parts`.
    fn shown(&self, widgets: &[Widget], map: Option<u32>, parts: &mut BTreeSet<Part>) -> Scope {
        let (mut groups, mut roots) = (BTreeSet::<u32>::new(), BTreeSet::<u32>::new());
        let (mut maps, mut is_unlimited) = (Vec::from_iter(map), false);
        for Widget { source, status_page_id, .. } in
            widgets.iter().filter(|one| !one.is_orphaned && one.options["type"] != "text")
        {
            parts.extend(status_page_id.map(Part::StatusPage));
            let group = status_page_id.map_or(source.group_id, |page| self.status_pages.get(&page).copied());
            match (source.map_id, source.graph_id, group) {
                (Some(map), ..) => maps.push(map),
                (None, Some(graph), _) => {
                    parts.insert(Part::Graph(graph));
                    groups.extend(self.graphs.get(&graph).into_iter().flatten());
                }
                (None, None, Some(group)) => {
                    roots.insert(group);
                }
                (None, None, None) => is_unlimited = true,
            }
        }
        while let Some(id) = maps.pop() {
            if let Some(map) = self.maps.get(&id)
                && parts.insert(Part::Map(id))
            {
                groups.extend(map.item_groups());
                roots.extend(map.objects(ItemKind::Group));
                maps.extend(map.objects(ItemKind::Map));
            }
        }
        if is_unlimited { Scope::All } else { Scope::of(groups.into_iter().chain(self.tree.subtrees(roots))) }
    }
}
