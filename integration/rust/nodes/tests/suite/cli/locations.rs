//! How `goatq backup` finds and reaches a location. A scripted server stands for an S3 that is busy.

use std::io::{BufRead, BufReader};
use std::net::TcpListener;
use std::sync::mpsc::{Receiver, channel};

use goatq_integration::node::free_port;

use super::*;

/// Refuses the first `busy` requests, and then lists an empty bucket. Returns its URL and each request's headers.
fn serve_s3(busy: usize) -> (String, Receiver<String>) {
    let (listener, (sender, requests)) = (TcpListener::bind("127.0.0.1:0").unwrap(), channel());
    let url = format!("http://{}", listener.local_addr().unwrap());
    std::thread::spawn(move || {
        for (index, mut stream) in listener.incoming().map(Result::unwrap).enumerate().take(busy + 1) {
            let lines = BufReader::new(&stream).lines().map(Result::unwrap);
            sender.send(lines.take_while(|line| !line.is_empty()).collect::<Vec<_>>().join("\n")).unwrap();
            let (status, body) = match index < busy {
                true => (503, "<Error><Code>SlowDown</Code></Error>"),
                false => (200, "<ListBucketResult></ListBucketResult>"),
            };
            write!(stream, "HTTP/1.1 {status} S3\r\nConnection: close\r\nContent-Length: {}\r\n\r\n{body}", body.len())
                .unwrap();
        }
    });
    (url, requests)
}

fn at_server(url: &str) -> Cli {
    Cli { flags: format!("-o endpoint={url} -o access_key_id=explicit -o secret_access_key=secret") }
}

#[test]
fn the_backups_of_a_cluster_with_any_id_are_found() {
    let (id, dir) = ("q3Zx/8kT%41+u#1", tempfile::tempdir().unwrap());
    let node = Node::start(&[&SMALL[..], &[&format!("cluster.id={id}")]].concat()).unwrap();
    let (cli, at) = (Cli::of(&node), dir.path().display());
    cli.ok("topic produce t --value a --wait 1m");
    cli.ok(&format!("backup create {at}"));
    for choice in [String::new(), format!(" --cluster-id {id}")] {
        assert_eq!(cli.json(&format!("backup list {at}{choice}"))[0]["cluster_id"], id);
    }
    cli.ok(&format!("backup restore {at} --topic t --rename-to copy"));
    assert_eq!(cli.ok("topic consume copy -e"), "a\n");

    let output = cli.command("backup create s3:/bucket").current_dir(&dir).output().unwrap();
    assert!(String::from_utf8_lossy(&output.stderr).contains("mistyped URL"), "{output:?}");
    assert_eq!((output.status.code(), dir.path().join("s3:").exists()), (Some(2), false));
}

#[test]
fn requests_are_repeated_for_as_long_as_wait_says() {
    // The client's default is 10 retries.
    let (url, _requests) = serve_s3(11);
    assert_eq!(at_server(&url).ok("backup list s3://bucket --wait 2m"), "There are no backups.\n");
    let (url, _requests) = serve_s3(11);
    at_server(&url).fails("backup list s3://bucket --wait 0s", 1, "SlowDown");
}

#[test]
fn options_beat_the_environment() {
    let (url, requests) = serve_s3(0);
    let mut command = at_server(&url).command("backup list s3://bucket -o default_region=chosen --wait 0s");
    command.env("AWS_ENDPOINT_URL_S3", format!("http://127.0.0.1:{}", free_port().unwrap()));
    command.envs([("AWS_REGION", "other"), ("AWS_SESSION_TOKEN", "other"), ("AWS_SKIP_SIGNATURE", "true")]);
    let output = command.output().unwrap();
    assert!(output.status.success(), "{output:?}");
    let request = requests.recv().unwrap();
    assert!(request.contains("=explicit/") && request.contains("/chosen/") && !request.contains("other"), "{request}");
}
