//! Classic, consumer, share and streams groups, offsets and share state.

mod classic;
mod consumer;
mod fixture;
mod offsets;
mod share;
mod share_fetch;
mod share_state;
mod streams;

use super::Scenario;

pub(super) const SCENARIOS: &[Scenario] = &[
    ("groups/classic", classic::rebalances),
    ("groups/consumer", consumer::heartbeats),
    ("groups/offsets", offsets::without_members),
    ("groups/regex", consumer::regex_subscriptions),
    ("groups/share-fetch", share_fetch::sessions),
    ("groups/share-members", share::heartbeats),
    ("groups/share-offsets", share::offsets),
    ("groups/share-redelivery", share_fetch::redelivery),
    ("groups/share-state", share_state::reads_and_writes),
    ("groups/streams-members", streams::heartbeats),
    ("groups/streams-topics", streams::topologies),
];
