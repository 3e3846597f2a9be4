//! `secrets.encryption.keys`. The drill in `integration/suites/recovery` signs with carried keys, and rotates.

use std::path::Path;

use super::*;

fn has_text(path: &Path, text: &str) -> bool {
    match std::fs::read_dir(path) {
        Ok(entries) => entries.flatten().any(|entry| has_text(&entry.path(), text)),
        Err(_) => String::from_utf8_lossy(&std::fs::read(path).unwrap()).contains(text),
    }
}

#[test]
fn the_metadata_log_has_no_secret_and_only_a_cluster_with_the_key_takes_access_keys() {
    let ((mut node, cli), (plain, plain_cli)) = (cluster(), cluster_with("secrets.encryption.keys="));
    let dir = tempfile::tempdir().unwrap();
    let at = dir.path().display();
    let key = cli.json("user create-key app");
    cli.ok("cluster config set --broker 1 listener.name.plaintext.ssl.key.password=dynamic-secret");
    std::fs::write(dir.path().join("source"), "ssl.key.password=mirror-secret").unwrap();
    cli.ok(&format!("mirror create m --source {} --source-config {at}/source", plain.bootstrap()));
    assert_eq!(cli.json("cluster encrypt-secrets")["encrypted"].as_array().unwrap().len(), 3);
    cli.ok("mirror promote m -y");
    cli.ok("topic create t -p 1");
    cli.ok(&format!("backup create {at}/backups"));
    node.terminate().unwrap();
    let metadata = node.data().join("__cluster_metadata-0");
    assert!(has_text(&metadata, key["access_key_id"].as_str().unwrap()));
    for secret in [key["secret_access_key"].as_str().unwrap(), "dynamic-secret", "mirror-secret"] {
        assert!(!has_text(&metadata, secret) && !node.log().contains(secret), "{secret}");
    }

    plain_cli.fails("cluster encrypt-secrets", 1, "needs secrets.encryption.keys");
    let plan = plain_cli.ok(&format!("backup restore {at}/backups --dry-run"));
    assert!(plan.contains("use --exclude-topics '.*' --include users"), "{plan}");
    let (_keyed, keyed_cli) = cluster();
    keyed_cli.ok(&format!("backup restore {at}/backups --exclude-topics .* --include users"));
    assert_eq!(keyed_cli.json("user list-keys")[0]["access_key_id"], key["access_key_id"]);
    assert!(plain_cli.ok(&format!("backup restore {at}/backups")).contains("not restored: this needs secrets"));
    assert_eq!(plain_cli.json("user list-keys"), json!([]));
    plain_cli.ok("user create-key app");
    plain_cli.ok(&format!("backup create {at}/plain"));
    assert_differs(&plain_cli, &format!("--with-backup {at}/plain"), &["access-keys"]);
}

#[test]
fn a_lost_key_costs_only_the_secrets_and_is_reported() {
    const PASSWORD: &str = "listener.name.plaintext.ssl.key.password";
    let ((mut node, cli), dir) = (cluster(), tempfile::tempdir().unwrap());
    cli.ok("cluster config set log.retention.ms=-1");
    cli.ok(&format!("cluster config set --broker 1 {PASSWORD}=secret"));
    cli.ok("user create-key app");
    cli.ok("topic create t -p 1");
    cli.ok(&format!("backup create {}", dir.path().display()));
    node.terminate().unwrap();
    node.restart_with(&KEY.replace('0', "x")).unwrap();
    cli.shows("cluster doctor", &format!("{PASSWORD} is not in effect"));
    cli.shows("cluster doctor", "1 access key(s) cannot be read");
    // The topics agree only if the default retention is still in effect.
    assert_differs(&cli, &format!("--with-backup {}", dir.path().display()), &["access-keys"]);
    cli.ok("cluster config set --broker 1 log.cleaner.backoff.ms=1000");

    let (_standby, standby) = cluster_with("secrets.encryption.keys=");
    standby.ok(&format!("mirror create m --source {} --copy users", node.bootstrap()));
    assert_eq!(standby.shows("mirror status", "does not follow the source"), Some(1));
    assert!(standby.ok("mirror promote m -y").contains("does not follow the source"));
}
