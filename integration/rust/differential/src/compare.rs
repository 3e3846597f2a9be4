//! Compares two responses. `docs/reference/kafka-differences.md` states these rules for readers; keep the two in step.

use goatq_protocol::{ApiKey, ErrorCode};

use crate::ids::{IdMap, is_id};
use crate::value::Value;

/// Fields that identify an element of an array.
const KEYS: &[&str] = &[
    "api_key",
    "feature",
    "group_id",
    "index",
    "key",
    "name",
    "partition",
    "partition_id",
    "partition_index",
    "resource_name",
    "resource_type",
    "subtopology_id",
    "topic",
    "topic_name",
    "transactional_id",
    "user",
];

/// Fields that depend on the clock or the host. Only "positive or not" is compared.
const ENVIRONMENTAL: &[&str] = &[
    "expiry_timestamp",
    "expiry_timestamp_ms",
    "issue_timestamp",
    "issue_timestamp_ms",
    "last_caught_up_timestamp",
    "last_fetch_timestamp",
    "last_timestamp",
    "log_append_time_ms",
    "port",
    "total_bytes",
    "transaction_start_time_ms",
    "usable_bytes",
];

/// Fields that clients read even when the error code next to them is set.
const READ_ON_ERROR: &[&str] = &["acknowledge_error_code", "mechanisms", "record_errors"];

/// Arrays whose element names are the same in every run, and so become part of a difference's path.
const NAMED_ELEMENTS: &[&str] = &["api_keys", "configs", "finalized_features", "supported_features"];

/// One field in which the responses differ.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Difference {
    /// Field names from the top of the response, such as `topics.partitions.error_code`.
    pub(crate) path: String,
    pub(crate) kafka: String,
    pub(crate) goatq: String,
}

impl Difference {
    pub(crate) fn new(path: &str, kafka: impl ToString, goatq: impl ToString) -> Self {
        Self { path: path.trim_start_matches('.').to_owned(), kafka: kafka.to_string(), goatq: goatq.to_string() }
    }

    pub(crate) fn is_error_code(&self) -> bool {
        self.path.ends_with("error_code")
    }
}

/// Returns the differences between two responses, and adds the ids that they introduce to `ids`.
pub(crate) fn compare(api: ApiKey, ids: &mut IdMap, kafka: &Value, goatq: &Value) -> Vec<Difference> {
    let mut comparison = Comparison { api, ids, differences: Vec::new() };
    comparison.values("", kafka, goatq);
    comparison.differences
}

struct Comparison<'a> {
    api: ApiKey,
    ids: &'a mut IdMap,
    differences: Vec<Difference>,
}

impl Comparison<'_> {
    fn values(&mut self, path: &str, kafka: &Value, goatq: &Value) {
        let field = path.rsplit('.').next().unwrap_or_default();
        let same = match (kafka, goatq) {
            (Value::Struct(_), Value::Struct(_)) => return self.structs(path, kafka, goatq),
            (Value::Array(kafka), Value::Array(goatq)) => return self.arrays(path, field, kafka, goatq),
            (Value::Records(kafka), Value::Records(goatq)) => {
                return self.values(path, &Value::batches(kafka), &Value::batches(goatq));
            }
            (Value::Int(1..), Value::Int(1..)) if ENVIRONMENTAL.contains(&field) => true,
            // Record batches have a `max_timestamp` too, which must be equal.
            (Value::Int(1..), Value::Int(1..)) if matches!(path, ".max_timestamp_ms" | ".tokens.max_timestamp") => true,
            _ if field.ends_with("error_message")
                || matches!(field, "documentation" | "status_detail" | "throttle_time_ms") =>
            {
                true
            }
            _ if is_id(field, kafka) && is_id(field, goatq) => self.ids.pair(kafka, goatq),
            _ => kafka == goatq,
        };
        if !same {
            self.differences.push(Difference::new(path, kafka, goatq));
        }
    }

    fn structs(&mut self, path: &str, kafka: &Value, goatq: &Value) {
        let error = |value: &Value| if let Some(Value::Error(code)) = value.field("error_code") { *code } else { 0 };
        let (kafka_error, goatq_error) = (error(kafka), error(goatq));
        for (name, expected) in kafka.fields() {
            let is_compared = match *name {
                "error_code" => true,
                _ if kafka_error != goatq_error => false,
                "member_id" if kafka_error == ErrorCode::MemberIdRequired.code() => true,
                _ => kafka_error == 0 || READ_ON_ERROR.contains(name),
            };
            // A field is missing only when goatQ was sent a version that Kafka does not have.
            if is_compared && let Some(actual) = goatq.field(name) {
                self.values(&format!("{path}.{name}"), expected, actual);
            }
        }
    }

    fn arrays(&mut self, path: &str, field: &str, kafka: &[Value], goatq: &[Value]) {
        if self.api == ApiKey::CreateAcls || matches!(field, "filter_results" | "records" | "synonyms") {
            if kafka.len() == goatq.len() {
                kafka.iter().zip(goatq).for_each(|(expected, actual)| self.values(path, expected, actual));
            } else {
                self.differences.push(Difference::new(&format!("{path}.length"), kafka.len(), goatq.len()));
            }
            return;
        }
        let path_of = |element: &Value| match element.fields().first().filter(|_| NAMED_ELEMENTS.contains(&field)) {
            Some((_, Value::Text(name))) => format!("{path}[{name}]"),
            Some((_, key)) => format!("{path}[{key}]"),
            None => path.to_owned(),
        };
        let mut unpaired: Vec<_> = goatq.iter().collect();
        for expected in kafka {
            match self.closest(path, expected, &unpaired) {
                Some(index) => self.values(&path_of(expected), expected, unpaired.remove(index)),
                None => self.differences.push(Difference::new(&path_of(expected), expected, "absent")),
            }
        }
        self.differences.extend(unpaired.into_iter().map(|extra| Difference::new(&path_of(extra), "absent", extra)));
    }

    /// Finds the candidate with the same keys as `expected`; among several, the one with the fewest differences.
    fn closest(&self, path: &str, expected: &Value, candidates: &[&Value]) -> Option<usize> {
        let keys: Vec<_> = expected.fields().iter().filter(|(name, _)| KEYS.contains(name)).collect();
        let has_keys = |other: &Value| keys.iter().all(|(name, key)| other.field(name).is_none_or(|own| own == key));
        let matching: Vec<_> = (0..candidates.len()).filter(|&index| has_keys(candidates[index])).collect();
        if let [only] = matching[..] {
            return Some(only);
        }
        matching.into_iter().min_by_key(|&index| {
            let mut trial = Comparison { api: self.api, ids: &mut self.ids.clone(), differences: Vec::new() };
            let is_other_id = |(name, id): &(&str, Value)| {
                is_id(name, id) && candidates[index].field(name).is_some_and(|own| !trial.ids.pair(id, own))
            };
            let has_other_id = expected.fields().iter().any(is_other_id);
            trial.values(path, expected, candidates[index]);
            (has_other_id, trial.differences.len())
        })
    }
}
