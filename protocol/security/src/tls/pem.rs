//! Finds PEM blocks in text.
//!
//! Unlike RFC 7468 parsers, this one needs no line breaks: continuation lines in a properties file remove them, and
//! environment variables often contain `\n` as two characters.

use base64::Engine;
use base64::engine::general_purpose::STANDARD_NO_PAD;

/// One block between `BEGIN` and `END` lines.
pub(super) struct Block {
    /// For example `CERTIFICATE`.
    pub(super) label: String,
    /// The cipher and IV of a key in OpenSSL's traditional encryption.
    pub(super) dek_info: Option<String>,
    pub(super) der: Vec<u8>,
}

/// Returns the blocks in order, ignoring the text between them. An error never quotes the text.
pub(super) fn blocks(text: &str) -> Result<Vec<Block>, &'static str> {
    let text = text.replace("\\n", "\n").replace("\\r", "\n").replace('\\', " ");
    text.split("-BEGIN").skip(1).map(block).collect()
}

fn block(text: &str) -> Result<Block, &'static str> {
    let parts = text.split_once("-END").and_then(|(block, _)| block.split_once('-'));
    let (label, body) = parts.ok_or("has a PEM block without an END line")?;
    let mut encoded = String::new();
    let mut dek_info = None;
    for line in body.trim_matches('-').lines() {
        match line.trim().split_once(':') {
            Some(("DEK-Info", value)) => dek_info = Some(value.trim().to_owned()),
            Some(_) => {}
            None => encoded.extend(line.split_whitespace()),
        }
    }
    let der = STANDARD_NO_PAD.decode(encoded.trim_end_matches('=')).map_err(|_| "has invalid base64 in a PEM block")?;
    Ok(Block { label: label.split_whitespace().collect::<Vec<_>>().join(" "), dek_info, der })
}

#[cfg(test)]
mod tests {
    use base64::engine::general_purpose::STANDARD;
    use proptest::collection::vec;
    use proptest::prelude::*;

    use super::*;

    proptest! {
        #[test]
        fn blocks_survive_any_line_separator(
            contents in vec(vec(any::<u8>(), 1..200), 0..4),
            separator in r"(\n|\r\n| |\\n|\\r\\n| \\\n  |)",
            comment in "[a-zA-Z:= ]*",
        ) {
            let mut lines = Vec::new();
            for content in &contents {
                lines.extend([comment.clone(), "-----BEGIN PRIVATE KEY-----".to_owned()]);
                lines.extend(content.chunks(48).map(|line| STANDARD.encode(line)));
                lines.push("-----END PRIVATE KEY-----".to_owned());
            }
            let found = blocks(&lines.join(&separator)).unwrap();
            prop_assert!(found.iter().all(|block| block.label == "PRIVATE KEY"));
            prop_assert_eq!(found.into_iter().map(|block| block.der).collect::<Vec<_>>(), contents);
        }

        #[test]
        fn no_block_is_skipped(text in "(-BEGIN|-END|-|AAAA|=|:|\n| |é){0,20}") {
            prop_assert!(blocks(&text).ok().is_none_or(|found| found.len() == text.matches("-BEGIN").count()));
        }
    }
}
