//! `goatq profile`.

use std::os::unix::fs::PermissionsExt;

use super::security::Secured;
use super::*;

#[test]
fn a_profile_holds_a_login_that_goes_to_no_other_cluster() {
    let (secured, (plain, _), home) = (Secured::start(), start(), tempfile::tempdir().unwrap());
    let run = |line: &str, variables: &[(&str, &str)]| {
        let mut command = Cli { flags: String::new() }.command(line);
        let output = command.env("HOME", home.path()).envs(variables.iter().copied()).output().unwrap();
        (output.status.code().unwrap(), String::from_utf8([output.stdout, output.stderr].concat()).unwrap())
    };
    let expect = |line: &str, code, text: &str| {
        let result = run(line, &[]);
        assert!(result.0 == code && result.1.contains(text), "{line}: {result:?}");
        result.1
    };
    expect("profile create prod", 2, "-b HOST:PORT");
    expect("profile create ../prod -b localhost", 2, "name");
    expect(&format!("profile create prod {}", secured.add_user("app").flags), 0, "Saved");
    expect("profile create prod -b localhost", 6, "--update");
    expect(&format!("profile create dev -b {}", plain.bootstrap()), 0, "Saved");
    let file = home.path().join(".config/goatq/profiles/prod.properties");
    assert_eq!(std::fs::metadata(file).unwrap().permissions().mode() & 0o777, 0o600);
    assert!(!expect("profile show prod", 0, "(hidden)").contains("meadow"));

    expect("--profile prod user list", 4, "ACL on the cluster");
    expect("user list --profile missing", 5, "no profile missing");
    expect("profile use prod", 0, "now use");
    expect("user list", 4, "ACL on the cluster");
    expect("topic delete t --profile dev", 5, "");
    // The plaintext listener would not understand the default profile's TLS.
    expect(&format!("topic create t -b {}", plain.bootstrap()), 0, "Created");
    expect("topic delete t --profile dev", 2, &format!("Cluster {} (from profile dev): ", plain.bootstrap()));
    assert_eq!(run("user list", &[("GOATQ_BOOTSTRAP_SERVER", &plain.bootstrap())]).0, 0);
    assert_eq!(run("user list", &[("GOATQ_PROFILE", "dev")]).0, 0);
    assert_eq!(run("user list", &[("GOATQ_PROFILE", "prod"), ("GOATQ_BOOTSTRAP_SERVER", &plain.bootstrap())]).0, 2);

    expect("profile list", 0, "yes");
    expect("profile delete prod -y", 0, "Deleted");
    assert!(!expect("profile list", 0, "dev").contains("yes"));
}

#[test]
fn a_destructive_command_names_its_cluster_and_refuses_to_guess() {
    let ((node, cli), (other, _), home) = (start(), start(), tempfile::tempdir().unwrap());
    let [here, there] = [&node, &other].map(Node::bootstrap);
    let expect = |line: &str, variables: &[(&str, &str)], code, text: &str| {
        let mut command = Cli { flags: String::new() }.command(line);
        command.env("HOME", home.path()).env("GOATQ_BOOTSTRAP_SERVER", &here).envs(variables.iter().copied());
        let output = command.output().unwrap();
        let is_explained = String::from_utf8_lossy(&output.stderr).contains(text);
        assert!(output.status.code() == Some(code) && is_explained, "{line}: {output:?}");
    };
    cli.ok("topic create t");
    expect("topic delete t", &[], 2, &format!("Cluster {here} (from GOATQ_BOOTSTRAP_SERVER): Delete"));
    expect(&format!("topic list -X bootstrap.servers={there}"), &[], 0, &format!("not {there} (from -X"));
    for line in ["topic delete t -y", "topic alter t -c retention.ms=1", "cluster config set log.retention.ms=1"] {
        expect(&format!("{line} -X bootstrap.servers={there}"), &[], 2, "overrules -X");
        expect(line, &[("GOATQ_PROFILE", "")], 2, "GOATQ_PROFILE is empty");
    }
    expect(&format!("profile create other -b {there}"), &[], 0, "");
    expect("profile use other", &[], 0, "unset GOATQ_BOOTSTRAP_SERVER");
    expect(&format!("topic delete t -y -X bootstrap.servers={here}"), &[], 0, "(from profile other)");
}

#[test]
fn no_way_of_naming_a_cluster_falls_back_to_the_default_in_silence() {
    let (_production, default) = start();
    let (staging, cli) = start();
    let there = staging.bootstrap();
    let home = tempfile::tempdir().unwrap();
    let expect = |line: &str, variables: &[(&str, &str)], code, text: &str| {
        let mut command = Cli { flags: String::new() }.command(line);
        command.current_dir(&home).env("HOME", home.path()).envs(variables.iter().copied());
        let output = command.output().unwrap();
        let is_explained = String::from_utf8_lossy(&output.stderr).contains(text);
        assert!(output.status.code() == Some(code) && is_explained, "{line}: {output:?}");
    };
    default.ok("topic create t");
    expect(&format!("profile create production {}", default.flags), &[], 0, "");
    expect("profile use production", &[], 0, "");
    std::fs::write(home.path().join("kcat.conf"), format!("metadata.broker.list={there}")).unwrap();
    for line in [
        format!("topic delete t -y -X brokers={there}"),
        format!("topic -X metadata.broker.list={there} delete t -y -X client.id=me"),
        "topic delete t -y --json --command-config kcat.conf".to_owned(),
    ] {
        cli.ok("topic create t");
        expect(&line, &[], 0, &format!("Cluster {there} (from -"));
    }
    expect(&format!("topic list -X bootstrap.server={there}"), &[], 2, "-X bootstrap.servers");
    expect("topic delete t -y", &[("GOATQ_BOOTSTRAP_SERVERS", &there)], 2, "seems to name another cluster");
    expect("topic delete t", &[("RPK_BROKERS", &there)], 2, "(from RPK_BROKERS)");
    expect("topic alter t -c retention.ms=30d", &[("GOATQ_BROKERS", "3")], 0, "(from profile production)");
    expect("topic list", &[("GOATQ_BOOTSTRAP_SERVER", "")], 0, "is empty");
    default.ok("topic describe t");
}

#[test]
fn a_property_without_effect_gets_a_warning_that_omits_its_value() {
    let home = tempfile::tempdir().unwrap();
    let cli = Cli { flags: "-b unused --update --command-config file".to_owned() };
    let login = "security.protocol=SASL_SSL\nssl.truststore.location=a\nsasl.jaas.config=Module password=s3cret";
    for (file, property, warning) in [
        ("", "sasl.pasword", "did you mean sasl.password?"),
        ("", "pass", "did you mean sasl.password?"),
        ("", "group.id", "ignoring -X group.id"),
        (login, "sasl.password", "sasl.jaas.config has one"),
        (login, "ssl.ca.location", "ssl.truststore.location is set"),
        ("sasl.password=s3cret", "client.id", "does not include SASL"),
        ("\nsecurity_protocol=SSL", "client.id", "line 2 of file; did you mean security.protocol?"),
        ("bootstrap.servers=a\nbrokers=b", "client.id", "ignoring brokers"),
        ("spring.kafka.bootstrap-servers=a", "client.id", "did you mean bootstrap.servers?"),
        ("value.converter=a\nconfig.storage.topic=a\ntopic=a\nhost=a\nprofile=a", "client.id", ""),
        ("bootstrap.servers=a\nproducer.bootstrap.servers=a", "client.id", ""),
        ("acks=all\nschema.registry.url=a\nbasic.auth.user.info=a\ns3cret", "client.id", ""),
    ] {
        std::fs::write(home.path().join("file"), file).unwrap();
        let mut command = cli.command(&format!("profile create p -X {property}=s3cret"));
        let output = command.current_dir(&home).env("HOME", home.path()).output().unwrap();
        let text = String::from_utf8_lossy(&output.stderr);
        assert!(output.status.success() && text.contains(warning) && !text.contains("s3cret"), "{output:?}");
        assert_eq!(text.is_empty(), warning.is_empty(), "{text}");
    }
}
