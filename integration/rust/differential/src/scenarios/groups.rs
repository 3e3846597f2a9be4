//! Classic, consumer, share and streams groups, offsets and share state.

mod classic;
mod consumer;
mod fixture;
mod migration;
mod offsets;
mod reconciliation;
mod rejoins;
mod script;
mod share;
mod share_fetch;
mod share_state;
mod streams;
mod timeouts;

use super::Scenario;

pub(super) const SCENARIOS: &[Scenario] = &[
    ("groups/classic", classic::rebalances),
    ("groups/consumer", consumer::heartbeats),
    ("groups/migration", migration::run),
    ("groups/offsets", offsets::without_members),
    ("groups/rebalance-timeouts", timeouts::rebalances),
    ("groups/reconciliation", reconciliation::run),
    ("groups/regex", consumer::regex_subscriptions),
    ("groups/rejoins", rejoins::run),
    ("groups/session-timeouts", timeouts::sessions),
    ("groups/share-fetch", share_fetch::sessions),
    ("groups/share-members", share::heartbeats),
    ("groups/share-offsets", share::offsets),
    ("groups/share-redelivery", share_fetch::redelivery),
    ("groups/share-state", share_state::reads_and_writes),
    ("groups/streams-members", streams::heartbeats),
    ("groups/streams-topics", streams::topologies),
];
