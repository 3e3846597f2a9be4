//! DescribeGroups.

use super::group::Group;
use crate::group::request::DescribedGroup;
use crate::group::state::classic::GroupState;

impl Group {
    pub(in crate::group) fn describe(&self) -> DescribedGroup {
        // The protocol and member metadata are meaningful only in a stable group.
        let protocol = self.protocol.as_ref().filter(|_| self.state == GroupState::Stable);
        DescribedGroup {
            state: self.state,
            protocol_type: self.protocol_type.clone().unwrap_or_default(),
            protocol: protocol.cloned().unwrap_or_default(),
            members: self.members().map(|member| member.as_described(protocol)).collect(),
        }
    }
}
