//! `goatq cluster top` and `goatq cluster connections`. `integration/run teams` has many clients and three nodes.

use std::net::TcpStream;
use std::sync::atomic::{AtomicBool, Ordering};

use serde_json::json;

use super::*;

#[test]
fn top_names_a_throttled_client_and_its_topic() {
    let (node, cli) = start();
    cli.ok("topic create orders -p 1");
    cli.ok("quota set --client-id flood producer_byte_rate=20000");
    let producer: BaseProducer = client::config(&node).set("client.id", "flood").create().unwrap();
    let is_done = AtomicBool::new(false);
    let measured = std::thread::scope(|scope| {
        scope.spawn(|| {
            while !is_done.load(Ordering::Relaxed) {
                producer.send(BaseRecord::<str, _>::to("orders").payload(&[0_u8; 2000])).unwrap();
                producer.flush(CLIENT_TIMEOUT).unwrap();
            }
        });
        let throttled = |flags: &str| {
            wait_until("the flood is throttled", || {
                let top: Value = serde_json::from_slice(
                    &cli.output(&format!("cluster top --interval 1s --json {flags}"), b"").stdout,
                )?;
                Ok((top["rows"][0]["throttled_ms"].as_f64() > Some(0.0)).then_some(top))
            })
        };
        let measured = ["--sort throttled", "--by topic,client-id", "--topic orders --by principal"].map(throttled);
        let is_muted = |open: Value| open["connections"].as_array().unwrap().iter().any(|it| it["throttled_ms"] != 0);
        let muted = wait_until("it is muted", || Ok(is_muted(cli.json("cluster connections")).then_some(())));
        is_done.store(true, Ordering::Relaxed);
        muted.unwrap();
        measured.map(Result::unwrap)
    });
    let [clients, topics, principals] = measured.map(|mut top| top["rows"][0].take());
    assert_eq!(
        ["principal", "client_id", "address"].map(|name| &clients[name]),
        ["User:ANONYMOUS", "flood", "127.0.0.1"]
    );
    assert_eq!([&topics["topic"], &topics["client_id"]], ["orders", "flood"]);
    assert_eq!((&principals["principal"], principals.get("client_id")), (&json!("User:ANONYMOUS"), None));
    // Each request has one record of 2,000 bytes, and the header of its batch.
    let size = topics["bytes_in"].as_f64().unwrap() / topics["requests"].as_f64().unwrap();
    assert!((2000.0..2100.0).contains(&size), "{topics}");

    let open = cli.json("cluster connections --client-id flood");
    assert_eq!(open["connections"][0]["software"], "librdkafka");
    cli.fails("cluster top --by team", 1, "principal, client-id, address, topic");
    cli.fails("cluster top --interval 1h", 1, "20 s");
    assert!(cli.both("cluster top --interval 100ms --topic order").1.contains("order does not exist"));
}

#[test]
fn a_connection_is_listed_while_it_is_open_even_without_a_request() {
    let (node, cli) = start();
    let silent = TcpStream::connect(node.address()).unwrap();
    let address = format!("{} ", silent.local_addr().unwrap());
    cli.shows("cluster connections", &address);
    drop(silent);
    wait_until("it is gone", || Ok((!cli.ok("cluster connections").contains(&address)).then_some(()))).unwrap();
}
