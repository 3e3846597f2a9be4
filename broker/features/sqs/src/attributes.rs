//! Queue attributes as group configs.

use std::collections::BTreeMap;
use std::ops::RangeInclusive;

use goatq_config::sqs;
use goatq_metadata::image::ConfigResource;
use goatq_protocol::message::incremental_alter_configs::AlterableConfig;

use crate::call::{Call, config};
use crate::error::{Error, INVALID_ATTRIBUTE_NAME, INVALID_ATTRIBUTE_VALUE, Result, UNSUPPORTED};
use crate::queue::Queue;
use crate::redrive;

pub(crate) const LOCK_DURATION: &str = "share.record.lock.duration.ms";
pub(crate) const TTL: &str = "queue.ttl.ms";
const MAX_RETENTION_SECONDS: i64 = 14 * 86_400;

/// The attributes that the leaders count, in the order of [`Call::count`].
pub(crate) const COUNTS: [&str; 3] =
    ["ApproximateNumberOfMessages", "ApproximateNumberOfMessagesNotVisible", "ApproximateNumberOfMessagesDelayed"];
/// The attributes that a queue may lack.
pub(crate) const OPTIONAL: [&str; 9] = [
    "ContentBasedDeduplication",
    "DeduplicationScope",
    "FifoQueue",
    "FifoThroughputLimit",
    "KmsDataKeyReusePeriodSeconds",
    "KmsMasterKeyId",
    "Policy",
    "RedriveAllowPolicy",
    "RedrivePolicy",
];

/// New values by config. `None` returns a config to its default.
pub(crate) type Changes = BTreeMap<String, Option<String>>;

pub(crate) fn set(key: &str, value: impl ToString) -> (String, Option<String>) {
    (key.to_owned(), Some(value.to_string()))
}

pub(crate) fn to_configs(changes: &Changes) -> Vec<AlterableConfig> {
    changes.iter().map(|(key, value)| config(key, value.as_deref())).collect()
}

pub(crate) fn unknown(name: &str) -> Error {
    INVALID_ATTRIBUTE_NAME.because(format!("Unknown Attribute {name}."))
}

pub(crate) fn invalid_value(name: &str, reason: impl std::fmt::Display) -> Error {
    INVALID_ATTRIBUTE_VALUE.because(format!("Invalid value for the parameter {name}. Reason: {reason}."))
}

pub(crate) fn no_policies(name: &str) -> Error {
    UNSUPPORTED.because(format!("{name} is not supported: goatQ does not enforce IAM policies. Use `goatq acl`."))
}

/// Returns the attributes that follow from the metadata.
pub(crate) fn describe(call: &Call, queue: &Queue) -> BTreeMap<&'static str, String> {
    let seconds = |ms: i64| (ms / 1_000).to_string();
    let settings = &queue.sqs;
    let node = &call.sqs.node;
    let topic = node.config.topic(node.image().config(&ConfigResource::topic(&*queue.topic)));
    let mut all = BTreeMap::from([
        ("CreatedTimestamp", seconds(settings.created_ms.unwrap_or(0))),
        ("DelaySeconds", seconds(queue.records.delay_ms)),
        ("LastModifiedTimestamp", seconds(settings.modified_ms.or(settings.created_ms).unwrap_or(0))),
        ("MaximumMessageSize", settings.max_message_bytes.min(topic.max_message_bytes).to_string()),
        ("MessageRetentionPeriod", seconds(queue.records.ttl_ms.unwrap_or(MAX_RETENTION_SECONDS * 1_000))),
        ("QueueArn", call.arn(&queue.name)),
        ("ReceiveMessageWaitTimeSeconds", seconds(settings.receive_wait_ms.cast_signed())),
        ("SqsManagedSseEnabled", false.to_string()),
        ("VisibilityTimeout", seconds(queue.visibility_ms())),
    ]);
    all.extend(redrive::describe(call, queue).map(|policy| ("RedrivePolicy", policy)));
    all.extend(settings.redrive_allow_policy.clone().map(|policy| ("RedriveAllowPolicy", policy)));
    if queue.is_fifo() {
        all.extend([
            ("ContentBasedDeduplication", settings.deduplicates_content.to_string()),
            ("DeduplicationScope", settings.deduplication_scope.clone()),
            ("FifoQueue", true.to_string()),
            ("FifoThroughputLimit", settings.throughput_limit.clone()),
        ]);
    }
    all
}

/// Returns the configs that give a queue these attributes.
pub(crate) fn changes(attributes: &BTreeMap<String, String>, is_fifo: bool) -> Result<Changes> {
    let mut changes = Changes::new();
    for (name, text) in attributes {
        let attribute = Attribute { name, text: text.trim() };
        match name.as_str() {
            "DelaySeconds" => changes.extend([set("queue.delay.ms", attribute.number(0..=900)? * 1_000)]),
            "MaximumMessageSize" => changes.extend([set(sqs::MAX_MESSAGE_BYTES, attribute.number(1_024..=1 << 20)?)]),
            "MessageRetentionPeriod" => {
                changes.extend([set(TTL, attribute.number(60..=MAX_RETENTION_SECONDS)? * 1_000)])
            }
            "ReceiveMessageWaitTimeSeconds" => {
                changes.extend([set(sqs::RECEIVE_WAIT, attribute.number(0..=20)? * 1_000)])
            }
            "VisibilityTimeout" => match attribute.number(0..=43_200)? {
                // Kafka workers need a lock, and keep theirs.
                0 => changes.extend([set(sqs::HIDES_RECEIVED, false)]),
                seconds => {
                    changes.extend([set(LOCK_DURATION, seconds * 1_000), (sqs::HIDES_RECEIVED.to_owned(), None)])
                }
            },
            "RedrivePolicy" => changes.extend(redrive::parse_policy(attribute.text)?),
            "RedriveAllowPolicy" => changes.extend([redrive::parse_allow_policy(attribute.text)?]),
            "FifoQueue" if attribute.text.eq_ignore_ascii_case("true") == is_fifo => {}
            "FifoQueue" if is_fifo => return Err(invalid_value(name, "Modifying queue type is not supported")),
            "ContentBasedDeduplication" if is_fifo => {
                changes.extend([set(sqs::DEDUPLICATES_CONTENT, attribute.flag()?)])
            }
            "ContentBasedDeduplication" if !attribute.flag()? => {}
            "DeduplicationScope" if is_fifo => {
                changes.extend([set(sqs::DEDUPLICATION_SCOPE, attribute.one_of(["queue", "messageGroup"])?)]);
            }
            "FifoThroughputLimit" if is_fifo => {
                changes.extend([set(sqs::THROUGHPUT_LIMIT, attribute.one_of(["perQueue", "perMessageGroupId"])?)]);
            }
            "DeduplicationScope" | "FifoThroughputLimit" => {
                let message = format!("You can specify the {name} only when FifoQueue is set to true.");
                return Err(INVALID_ATTRIBUTE_NAME.because(message));
            }
            _ => attribute.check_unsupported()?,
        }
    }
    Ok(changes)
}

struct Attribute<'a> {
    name: &'a str,
    text: &'a str,
}

impl Attribute<'_> {
    fn number(&self, range: RangeInclusive<i64>) -> Result<i64> {
        let refuse =
            || invalid_value(self.name, format_args!("It is an integer from {} to {}", range.start(), range.end()));
        self.text.parse().ok().filter(|number| range.contains(number)).ok_or_else(refuse)
    }

    fn flag(&self) -> Result<bool> {
        self.one_of(["true", "false"]).map(|choice| choice == "true")
    }

    fn one_of(&self, choices: [&'static str; 2]) -> Result<&'static str> {
        let found = choices.into_iter().find(|choice| choice.eq_ignore_ascii_case(self.text));
        found.ok_or_else(|| invalid_value(self.name, format_args!("It is {}", choices.join(" or "))))
    }

    /// Accepts an attribute of a feature that goatQ lacks only if it leaves that feature off.
    fn check_unsupported(&self) -> Result<()> {
        let name = self.name;
        let no_encryption = || {
            UNSUPPORTED.because(format!("{name} is not supported: goatQ does not encrypt messages. Encrypt its disks."))
        };
        match name {
            "Policy" | "KmsMasterKeyId" if matches!(self.text, "" | "{}") => Ok(()),
            "Policy" => Err(no_policies(name)),
            "KmsMasterKeyId" => Err(no_encryption()),
            "SqsManagedSseEnabled" if self.flag()? => Err(no_encryption()),
            "SqsManagedSseEnabled" | "KmsDataKeyReusePeriodSeconds" => Ok(()),
            _ => Err(unknown(name)),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn change(name: &str, value: &str) -> Result<Changes> {
        changes(&[(name.to_owned(), value.to_owned())].into(), false)
    }

    #[test]
    fn what_would_weaken_security_is_refused_by_name() {
        for (name, on, off) in [
            ("Policy", r#"{"Statement":[]}"#, ""),
            ("KmsMasterKeyId", "alias/a", ""),
            ("SqsManagedSseEnabled", "True", "false"),
        ] {
            let error = change(name, on).unwrap_err();
            assert!(error.kind == UNSUPPORTED && error.message.starts_with(name), "{error:?}");
            assert_eq!(change(name, off), Ok(Changes::new()));
        }
    }

    #[test]
    fn a_standard_queue_has_no_fifo_attributes() {
        assert_eq!(change("ContentBasedDeduplication", "false"), Ok(Changes::new()));
        assert_eq!(change("ContentBasedDeduplication", "true"), Err(unknown("ContentBasedDeduplication")));
        assert_eq!(change("FifoQueue", "true"), Err(unknown("FifoQueue")));
    }
}
