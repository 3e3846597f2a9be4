//! Code that several handlers share.

pub(super) mod access;
pub(super) mod acknowledgements;
pub(super) mod acls;
pub(super) mod admin_log;
pub(super) mod authorized;
pub(crate) mod batches;
pub(super) mod cluster_view;
pub(super) mod commit_offsets;
pub(super) mod config_resource;
pub(super) mod distinct;
pub(super) mod group_description;
pub(super) mod group_error;
pub(super) mod group_membership;
pub(super) mod partition_error;
pub(super) mod sasl_failure;
pub(super) mod share_group;
pub(super) mod share_response;
pub(super) mod share_state_error;
pub(super) mod share_state_request;
pub(super) mod share_states;
pub(super) mod submit;
pub(super) mod topic_error;
pub(super) mod txn_error;
pub(super) mod txn_verification;
pub(super) mod voter_error;
