//! Method names of earlier releases, kept so that programs written against them still compile.

use crate::broker::QuorumConfig;

impl QuorumConfig {
    #[deprecated(note = "use `is_sole_voter`")]
    pub fn votes_alone(&self, node_id: i32) -> bool {
        self.is_sole_voter(node_id)
    }

    #[deprecated(note = "use `is_standalone`")]
    pub fn is_closed(&self, node_id: i32) -> bool {
        self.is_standalone(node_id)
    }
}
