use super::otlp::{
    AnyValue, CUMULATIVE, DataPoints, KeyValue, Metric, MetricsData, NumberDataPoint, ResourceMetrics, Scalar,
    ScopeMetrics,
};
use super::*;

fn client(id: usize) -> Client {
    Client {
        instance_id: Uuid::from_u128(1_000 + id as u128),
        client_id: "app".into(),
        software: ClientSoftware::default(),
        principal: "User:app".into(),
        peer: ([127, 0, 0, 1], 1).into(),
        connection: 1,
    }
}

fn subscription() -> ClientSubscription {
    ClientSubscription { id: 7, prefixes: ["app.".to_owned()].into(), interval_ms: 30_000 }
}

fn counter(name: &str, labels: &[(&str, &str)]) -> Metric {
    let attributes = labels.iter().map(|&(key, value)| KeyValue {
        key: key.into(),
        value: Some(AnyValue { scalar: Some(Scalar::Text(value.into())) }),
    });
    let point = NumberDataPoint { as_double: None, as_int: Some(3), attributes: attributes.collect() };
    let sum = DataPoints { data_points: vec![point], aggregation_temporality: CUMULATIVE, is_monotonic: true };
    Metric { name: name.into(), gauge: None, sum: Some(Box::new(sum)) }
}

fn push(telemetry: &ClientTelemetry, client: &Client, metrics: Vec<Metric>, at_s: u64) -> Result<(), TelemetryError> {
    let request = PushTelemetryRequest { subscription_id: 7, ..Default::default() };
    telemetry.admit_push(client, &subscription(), &request, Duration::from_secs(at_s))?;
    let resource_metrics = vec![ResourceMetrics { resource: None, scope_metrics: vec![ScopeMetrics { metrics }] }];
    telemetry.store(client, Samples::new(&MetricsData { resource_metrics }, client, &subscription()));
    Ok(())
}

fn sample_lines(telemetry: &ClientTelemetry, at_s: u64) -> Vec<String> {
    let page = telemetry.encode(Duration::from_secs(at_s)).unwrap();
    page.lines().filter(|line| !line.starts_with('#') && !line.starts_with("goatq_")).map(Into::into).collect()
}

#[test]
fn names_and_labels_stay_text() {
    let telemetry = ClientTelemetry::default();
    let labels = [("principal", "User:admin"), ("__name__", "up"), ("1st", "x"), ("topic.name", "a\"} 1\nup\\")];
    let metrics = vec![counter("app.é{", &labels), counter("app...", &labels), counter("unsubscribed", &[])];
    push(&telemetry, &client(0), metrics, 0).unwrap();
    let identity = format!(r#"client_id="app",client_instance_id="{}",principal="User:app""#, client(0).instance_id);
    let expected = format!(r#"kafka_client_app____total{{{identity},topic_name="a\"}} 1 up\\"}} 3.0"#);
    assert_eq!(sample_lines(&telemetry, 0), [expected]);
}

#[test]
fn a_push_lasts_until_the_next_one_or_for_three_intervals() {
    let telemetry = ClientTelemetry::default();
    let push = |client: &Client, name, at_s| push(&telemetry, client, vec![counter(name, &[])], at_s);
    assert_eq!(push(&client(0), "app.a", 0), Ok(()));
    assert_eq!(push(&Client { principal: "User:other".into(), ..client(0) }, "app.a", 1), Ok(()));
    assert_eq!(push(&client(0), "app.b", 29), Err(TelemetryError::TooEarly));
    assert_eq!(push(&client(0), "app.b", 30), Ok(()));
    assert_eq!([30, 119, 120].map(|at_s| sample_lines(&telemetry, at_s).len()), [2, 1, 0]);
    assert_eq!(telemetry.state.lock().sample_bytes, 0);
}

#[test]
fn instances_and_samples_are_bounded() {
    let telemetry = ClientTelemetry::default();
    let large = || (0..5_000).map(|index| counter(&format!("app.{index:0>250}"), &[("a", &"x".repeat(300))])).collect();
    (0..17).for_each(|id| push(&telemetry, &client(id), large(), 0).unwrap());
    let (stored, dropped) = (sample_lines(&telemetry, 0).len(), telemetry.state.lock().dropped_samples);
    assert_eq!(stored + dropped, 17 * 5_000);
    assert!((MAX_SAMPLE_BYTES / 2..=MAX_SAMPLE_BYTES).contains(&telemetry.state.lock().sample_bytes));
    (17..17 + MAX_INSTANCES).for_each(|id| push(&telemetry, &client(id), Vec::new(), 1).unwrap());
    let state = telemetry.state.lock();
    assert_eq!((state.instances.len(), state.sample_bytes), (MAX_INSTANCES, 0));
}
