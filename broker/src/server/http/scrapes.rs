//! Bounds the memory of the scrapes that clients have yet to read.

use std::collections::VecDeque;
use std::sync::{Arc, Weak};

use bytes::Bytes;
use tokio_util::sync::CancellationToken;

/// Unread responses may take as much memory as this many of the largest size.
const MAX_UNREAD: usize = 3;

struct Text(Arc<String>);

impl AsRef<[u8]> for Text {
    fn as_ref(&self) -> &[u8] {
        self.0.as_bytes()
    }
}

/// The responses with the tokens that close their connections, oldest first.
#[derive(Default)]
pub(super) struct UnreadScrapes(VecDeque<(Weak<String>, CancellationToken)>);

impl UnreadScrapes {
    /// Returns the body of a response. To make room, it closes the connections that have been reading the longest.
    pub(super) fn add(&mut self, text: String, eviction: CancellationToken, max_bytes: usize) -> Bytes {
        self.0.retain(|(text, _)| text.strong_count() > 0);
        while self.bytes() + text.len() > max_bytes.saturating_mul(MAX_UNREAD)
            && let Some((_, oldest)) = self.0.pop_front()
        {
            tracing::info!("closing the connection of a scraper that has not read its metrics, to serve a newer one");
            oldest.cancel();
        }
        let text = Arc::new(text);
        self.0.push_back((Arc::downgrade(&text), eviction));
        Bytes::from_owner(Text(text))
    }

    fn bytes(&self) -> usize {
        self.0.iter().filter_map(|(text, _)| Some(text.upgrade()?.len())).sum()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_oldest_unread_scrape_makes_room() {
        let mut unread = UnreadScrapes::default();
        let tokens: [CancellationToken; 5] = Default::default();
        let mut bodies = tokens.iter().map(|token| unread.add("text".into(), token.clone(), 4));
        drop(bodies.next());
        let _held: Vec<_> = bodies.collect();
        assert_eq!(tokens.map(|token| token.is_cancelled()), [false, true, false, false, false]);
    }
}
