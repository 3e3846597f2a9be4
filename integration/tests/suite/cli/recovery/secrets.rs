//! `secrets.encryption.keys`. The drill in `integration/recovery` signs with carried keys, and rotates.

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
