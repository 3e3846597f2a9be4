//! Properties files and config providers.

use goatq_security::properties::PropertiesError;
use goatq_security::{Properties, properties, providers};
use proptest::collection::{btree_map, vec};
use proptest::prelude::*;

const PROVIDERS: &str = "config.providers=env, file,dir,vault
    config.providers.env.class=org.apache.kafka.common.config.provider.EnvVarConfigProvider
    config.providers.file.class=org.apache.kafka.common.config.provider.FileConfigProvider
    config.providers.dir.class=org.apache.kafka.common.config.provider.DirectoryConfigProvider
    config.providers.vault.class=com.example.VaultProvider\n";

fn resolve(parameters: &str, value: &str) -> Result<String, String> {
    let mut settings = properties::parse(format!("{PROVIDERS}{parameters}").as_bytes()).unwrap();
    settings.insert("key".to_owned(), value.to_owned());
    providers::resolve(&mut settings).map_err(|error| error.to_string())?;
    Ok(settings["key"].clone())
}

#[test]
fn properties_follow_javas_rules() {
    for (content, key, value) in [
        (&b"# Gr\xf6\xdfe\ra=\xe9\r"[..], "a", "\u{e9}"),
        (b"a=\\ud83d\\uDC10", "a", "\u{1f410}"),
        (b"a=1,\\\r\n  #2 ", "a", "1,#2 "),
        (b"# comment \\\na : = b", "a", "= b"),
        (b"a\xa0b=\x85", "a\u{a0}b", "\u{85}"),
        (b"\\\n#x\na=\\u00\\\n 41\\", "a", "A"),
        (b"a=1\na=\\q\\\n\n", "a", "q"),
    ] {
        assert_eq!(properties::parse(content), Ok(Properties::from([(key.into(), value.into())])), "{content:?}");
    }
    for content in ["\na=C:\\users", "\ra=\\u41", "\r\na=\\u+041"] {
        assert_eq!(properties::parse(content.as_bytes()), Err(PropertiesError::Escape { line: 2 }));
    }
}

#[test]
fn providers_read_the_environment_files_and_directories() {
    let dir = tempfile::tempdir().unwrap();
    let path = dir.path().display();
    std::fs::write(dir.path().join("secrets"), "a\\:b=${env:PATH}\n").unwrap();
    assert_eq!(resolve("", "<${env:CARGO_PKG_NAME}>").unwrap(), "<goatq-integration>");
    assert_eq!(resolve("", &format!("${{file:{path}/secrets:a:b}}")).unwrap(), "${env:PATH}");
    let allowed = format!("config.providers.dir.param.allowed.paths=/nowhere,{path}");
    assert_eq!(resolve(&allowed, &format!("${{dir:{path}:secrets}}")).unwrap(), "a\\:b=${env:PATH}\n");
}

#[test]
fn unresolved_references_name_their_cause() {
    let dir = tempfile::tempdir().unwrap();
    let path = dir.path().display();
    std::fs::create_dir(dir.path().join("open")).unwrap();
    std::fs::write(dir.path().join("closed"), "a=1").unwrap();
    std::fs::write(dir.path().join("large"), vec![b'x'; 3 << 20]).unwrap();
    std::os::unix::fs::symlink("../closed", dir.path().join("open/link")).unwrap();
    let allowed = format!("config.providers.file.param.allowed.paths={path}/open");
    for (parameters, value, cause) in [
        (
            "",
            "${env:NO_SUCH_VARIABLE}".to_owned(),
            "key: cannot resolve ${env:NO_SUCH_VARIABLE}: the variable is unset",
        ),
        ("config.providers.env.param.allowlist.pattern=PA|X", "${env:PATH}".to_owned(), "allowlist.pattern"),
        ("config.providers.dir.param.allowed.paths=here", String::new(), "not an absolute path"),
        ("", "${vault:a:b}".to_owned(), "class must be"),
        ("", format!("${{file:{path}/closed:b}}"), "no such key"),
        ("", format!("${{dir:{path}/open:../closed}}"), "without a slash"),
        ("", format!("${{dir:{path}:large}}").repeat(2), "exceeds"),
        (&allowed, format!("${{file:{path}/open/../closed:a}}"), "outside"),
        (&allowed, format!("${{file:{path}/open/link:a}}"), "outside"),
    ] {
        let error = resolve(parameters, &value).unwrap_err();
        assert!(error.contains(cause), "{value}: {error}");
    }
}

proptest! {
    #[test]
    fn escaped_entries_round_trip(entries in btree_map("(?s).{1,8}", "(?s).{0,12}", 0..5), separator in " ?[=: ]\t?") {
        let line = |(key, value): (&String, &String)| {
            format!("{}{separator}{}\n", properties::escape(key), properties::escape(value))
        };
        prop_assert_eq!(properties::parse(entries.iter().map(line).collect::<String>().as_bytes()), Ok(entries));
    }

    #[test]
    fn encodings_and_line_ends_agree(text in "a[ab\u{e9} =:#\\\\u0\n]{0,40}", line_end in "\n|\r|\r\n") {
        let expected = properties::parse(text.as_bytes());
        let text = text.replace('\n', &line_end);
        let marked = format!("\u{feff}{text}");
        let mut files: Vec<Vec<u8>> = vec![text.chars().map(|c| u8::try_from(c).unwrap()).collect()];
        for bytes in [u16::to_le_bytes, u16::to_be_bytes] {
            files.push(marked.encode_utf16().flat_map(bytes).collect());
            let unmarked: Vec<u8> = text.encode_utf16().flat_map(bytes).collect();
            prop_assert!(properties::parse(&unmarked).unwrap_err().to_string().ends_with("save it as UTF-8"));
        }
        files.extend([text.into_bytes(), marked.into_bytes()]);
        for file in files {
            prop_assert_eq!(&properties::parse(&file), &expected);
        }
    }

    #[test]
    fn only_references_to_declared_providers_change(pieces in vec("[a${}:\u{e9}]{0,8}\\}", 0..4)) {
        prop_assert_eq!(resolve("", &pieces.join("${env:CARGO_PKG_NAME}")), Ok(pieces.join("goatq-integration")));
    }
}
