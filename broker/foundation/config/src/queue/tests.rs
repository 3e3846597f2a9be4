use super::headers::*;
use super::*;
use crate::machine::Machine;
use crate::{LiveConfig, Settings};

/// 2030-01-01T00:00:00Z.
const NOW_MS: i64 = 1_893_456_000_000;

type Pairs<'a> = &'a [(&'a str, &'a str)];

fn overrides(text: &str) -> Overrides {
    text.split(' ').filter_map(|pair| pair.split_once('=')).map(|(name, value)| (name.into(), value.into())).collect()
}

fn raw(pairs: Pairs<'_>) -> impl Iterator<Item = Header<'_>> + Clone {
    pairs.iter().map(|(name, value)| (name.as_bytes(), Some(value.as_bytes())))
}

#[test]
fn headers_replace_the_topic_delay_and_shorten_its_ttl() {
    let topic = TopicQueue::build(&overrides("queue.enable=TRUE queue.delivery.delay.ms=10 queue.message.ttl.ms=500"));
    let cases: [(Pairs<'_>, _, _); 7] = [
        (&[], Some(10), 510),
        (&[(DELAY, "0"), (TTL, "900")], None, 500),
        (&[(DELAY, "1"), (DELAY, " 70 "), (TTL, "5")], Some(70), 75),
        (&[(DELAY, "70"), (DELIVER_AT, "2030-01-01T01:00:02+01:00")], Some(2000), 2500),
        (&[(DELIVER_AT, "1893455990000")], Some(-10_000), 500),
        (&[(DELAY, "soon"), (EXPIRES_AT, "1893456000003")], Some(10), 3),
        (&[(EXPIRES_AT, "1"), (GROUP, "other"), (DLQ_OFFSET, "7")], Some(10), 510),
    ];
    for (headers, due, expires) in cases {
        let (due_ms, expires_ms) = (due.map(|due| NOW_MS + due), Some(NOW_MS + expires));
        let under = |topic| attributes(raw(headers), NOW_MS, topic, |group| group != b"g", &GroupQueue::default());
        assert_eq!(under(topic.as_ref()), Attributes { due_ms, expires_ms, ..Attributes::default() }, "{headers:?}");
        assert_eq!(under(None), Attributes::default());
    }
}

#[test]
fn a_malformed_header_is_named() {
    let long = "x".repeat(257);
    let cases: [(_, &[&str]); 6] = [
        (DELAY, &["", "1.5", "31622400001", "\0\0\0\x05"]),
        (DELIVER_AT, &["1893456000", "1893456000000000", "2030-01-01T00:00:00"]),
        (TTL, &["-1", "9223372036854775808"]),
        (EXPIRES_AT, &["1893456000", "tomorrow"]),
        (PRIORITY, &["256", "high"]),
        (MESSAGE_ID, &["", &long]),
    ];
    for (name, value) in cases.iter().flat_map(|(name, values)| values.iter().map(|value| (*name, *value))) {
        let error = QueueHeaders::parse(raw(&[(name, value)]), NOW_MS).malformed.expect(value).to_string();
        assert!(error.starts_with(&format!("Header {name} ")), "{error}");
    }
}

#[test]
fn a_name_that_only_resembles_a_queue_header_is_misspelled() {
    let names = ["goatq-delay", "GoatQ-Delay-Ms", "goatq_delay_ms", DELAY, ORIGINAL_MESSAGE_ID, "goatqueue", "goatq"];
    assert_eq!(names.map(|name| misspelled(name.as_bytes()).is_some()), [true, true, true, false, false, false, false]);
}

#[test]
fn a_filter_needs_all_of_its_conditions() {
    let matches = |filter: &str| filter.parse::<Filter>().unwrap().matches(raw(&[("a", "eu-1"), ("b", "2")]));
    for filter in ["", "a", "!c", "a = us | eu-1", "a=eu*, b!=1", "c!=1"] {
        assert!(matches(filter), "{filter}");
    }
    for filter in ["!a", "c", "a=eu", "a=eu*,b=1", "b!=1|2"] {
        assert!(!matches(filter), "{filter}");
    }
    for filter in ["=1", "a=", "a==1", "a=1 AND b=2", "a='x'", "a>=1", "!a=1", "a=*x", "a IN (1)"] {
        assert!(filter.parse::<Filter>().is_err(), "{filter}");
    }
}

#[test]
fn backoff_grows_to_its_maximum_and_jitter_only_adds() {
    let group = GroupQueue::build(&overrides("queue.retry.backoff.ms=100 queue.retry.backoff.max.ms=500"));
    let delays = |random| [1, 2, 3, 4, i16::MAX].map(|deliveries| group.backoff.unwrap().delay_ms(deliveries, random));
    assert_eq!((delays(0), delays(u64::MAX)), ([100, 200, 400, 500, 500], [120, 240, 480, 600, 600]));
}

#[test]
fn validation_names_the_remedy() {
    let live = LiveConfig::new(Settings::new(Vec::new()).unwrap(), Machine::default()).unwrap();
    for (kind, values, expected) in [
        (ConfigKind::Topic, "queue.enable=false errors.deadletterqueue.group.enable=true", "Ok"),
        (ConfigKind::Topic, "queue.enable=true queue.message.ttl.ms=5", "Ok"),
        (ConfigKind::Topic, "queue.message.ttl.ms=5", "needs queue.enable=true"),
        (ConfigKind::Topic, "queue.enable=true cleanup.policy=compact", "cleanup.policy=delete"),
        (ConfigKind::Group, "errors.deadletterqueue.topic.name=__a", "must not start with"),
        (ConfigKind::Group, "errors.deadletterqueue.topic.name=a/b", "Topic name is invalid"),
        (ConfigKind::Group, "queue.filter=a==1", "is not a condition"),
        (ConfigKind::Group, "queue.topics=jobs,__consumer_offsets", "internal topic"),
    ] {
        let result = live.with_layers(|layers| validate(kind, &overrides(values), layers));
        assert!(format!("{result:?}").contains(expected), "{values}: {result:?}");
    }
}
