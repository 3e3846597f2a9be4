//! The options that `goatq queue create` and `alter` share. They stand for group and topic configs.

use std::time::Duration;

use clap::Args;
use goatq_admin::queue_setup::OWN_TIMES;
use goatq_admin::queue_setup::configs::Changes;
use goatq_config::queue::registry::NO_DELIVERY_LIMIT;
use goatq_config::queue::{COPY_RECORD, DEAD_LETTER_TOPIC};

use crate::parse;

#[derive(Debug, Args)]
#[command(next_help_heading = "Settings")]
pub(super) struct Settings {
    /// Where failed and expired records go. It is created if missing [default in a new queue: dlq.QUEUE]
    #[arg(long, value_name = "TOPIC")]
    dead_letter_topic: Option<String>,
    /// Discard failed and expired records.
    #[arg(long, conflicts_with = "dead_letter_topic")]
    no_dead_letters: bool,
    /// Deliveries after which a record has failed, or `none` for no limit.
    #[arg(long, value_name = "N", value_parser = delivery_limit)]
    max_deliveries: Option<i16>,
    /// How long a consumer may hold a record, such as 45s. At most 12h.
    #[arg(long, alias = "visibility-timeout", value_name = "DURATION", value_parser = parse::duration)]
    lock_duration: Option<Duration>,
    /// The wait before the first retry, which doubles with each further one [default in a new queue: 1s]
    #[arg(long, value_name = "DURATION", value_parser = parse::duration)]
    backoff: Option<Duration>,
    /// The longest wait between retries.
    #[arg(long, value_name = "DURATION", value_parser = parse::duration)]
    max_backoff: Option<Duration>,
    /// With `key`, deliver the records of each key in order and one at a time.
    #[arg(long, value_parser = ["none", "key"])]
    ordering: Option<String>,
    /// Deliver each partition to one consumer, while the others stand by.
    #[arg(long, value_name = "BOOL", num_args = 0..=1, require_equals = true, default_missing_value = "true")]
    single_active_consumer: Option<bool>,
    /// Serve the values of this header in turn.
    #[arg(long, value_name = "HEADER")]
    fairness_header: Option<String>,
    /// Skip records for good unless their headers match, such as 'region=eu|uk,type!=test*'.
    #[arg(long, value_name = "CONDITIONS", value_parser = parse::header_filter)]
    filter: Option<String>,
    /// The delay of records that have no delay header.
    #[arg(long, value_name = "DURATION", value_parser = parse::duration)]
    delay: Option<Duration>,
    /// Expire records this long after they are due.
    #[arg(long, value_name = "DURATION", value_parser = parse::duration)]
    ttl: Option<Duration>,
    /// The most unfinished records in each partition.
    #[arg(long, value_name = "N")]
    max_depth: Option<u64>,
    /// What a full queue does: refuse producers, or dead-letter its oldest records.
    #[arg(long, value_parser = ["reject", "dead-letter"])]
    overflow: Option<String>,
    /// Topic setting: how long a message id is remembered.
    #[arg(long, value_name = "DURATION", value_parser = parse::duration)]
    deduplication_window: Option<Duration>,
    /// Any group or topic config. Repeatable.
    #[arg(long, short, value_name = "KEY=VALUE", value_parser = parse::config)]
    config: Vec<(String, String)>,
}

fn delivery_limit(text: &str) -> Result<i16, String> {
    let limit = if text == "none" { Some(NO_DELIVERY_LIMIT) } else { text.parse().ok().filter(|limit| *limit > 0) };
    limit.ok_or_else(|| format!("expected a number from 1 to {}, or none", NO_DELIVERY_LIMIT - 1))
}

impl Settings {
    /// `registers` says whether the cluster has format level 3.
    pub(super) fn changes(&self, registers: bool) -> Changes {
        let [delay, ttl] = OWN_TIMES.map(|(own, shared)| if registers { own } else { shared });
        let ms = |duration: Option<Duration>| duration.map(|duration| duration.as_millis().to_string());
        let flags = [
            (DEAD_LETTER_TOPIC, self.dead_letter_topic.clone()),
            (COPY_RECORD, self.dead_letter_topic.as_ref().map(|_| "true".to_owned())),
            ("share.delivery.count.limit", self.max_deliveries.map(|limit| limit.to_string())),
            ("share.record.lock.duration.ms", ms(self.lock_duration)),
            ("queue.retry.backoff.ms", ms(self.backoff)),
            ("queue.retry.backoff.max.ms", ms(self.max_backoff)),
            ("queue.ordering", self.ordering.clone()),
            ("queue.single.active.consumer", self.single_active_consumer.map(|single| single.to_string())),
            ("queue.fairness.header", self.fairness_header.clone()),
            ("queue.filter", self.filter.clone()),
            (delay, ms(self.delay)),
            (ttl, ms(self.ttl)),
            ("queue.max.depth", self.max_depth.map(|depth| depth.to_string())),
            ("queue.overflow", self.overflow.clone()),
            ("queue.deduplication.window.ms", ms(self.deduplication_window)),
        ];
        let given = flags.into_iter().filter_map(|(key, value)| Some((key.to_owned(), value?)));
        let mut changes: Changes = given.chain(self.config.clone()).map(|(key, value)| (key, Some(value))).collect();
        if self.no_dead_letters {
            changes.extend([DEAD_LETTER_TOPIC, COPY_RECORD].map(|key| (key.to_owned(), None)));
        }
        changes
    }
}
