//! The rights that requests need.

use crate::outcome::{Code, Refusal};
use crate::subject::Subject;

/// The rights of the user who sent a request.
pub trait Access {
    /// `subject` is canonical: `orders-value` or `:.context:orders-value`. `None` is the whole registry, which owns the
    /// config and mode of every context.
    fn allows(&self, operation: Operation, subject: Option<&str>) -> bool;
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Operation {
    Read,
    Write,
    Delete,
    Describe,
    DescribeConfigs,
    AlterConfigs,
}

/// An operation that a request needs, and others that suffice too.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Right(Operation, &'static [Operation]);

impl Right {
    pub(crate) const READ: Self = Self(Operation::Read, &[]);
    /// For the reads that serializers make.
    pub(crate) const USE: Self = Self(Operation::Read, &[Operation::Write]);
    pub(crate) const WRITE: Self = Self(Operation::Write, &[]);
    pub(crate) const DELETE: Self = Self(Operation::Delete, &[]);
    pub(crate) const DESCRIBE: Self = Self(Operation::Describe, &[]);
    pub(crate) const DESCRIBE_CONFIGS: Self = Self(Operation::DescribeConfigs, &[]);
    pub(crate) const SEE_SUBJECT_CONFIGS: Self =
        Self(Operation::DescribeConfigs, &[Operation::Read, Operation::Write, Operation::Delete]);
    pub(crate) const ALTER_CONFIGS: Self = Self(Operation::AlterConfigs, &[]);

    pub(crate) fn is_granted(self, access: &dyn Access, subject: Option<&Subject>) -> bool {
        let allows = |operation| access.allows(operation, subject.map(Subject::as_str));
        allows(self.0) || self.1.iter().copied().any(allows)
    }

    /// The user sees only `resource`. The audit log gets `subject`.
    pub(crate) fn denial(self, subject: Option<&Subject>, resource: &str) -> Refusal {
        let message = format!("The user lacks the right {:?} on {resource}; ask an administrator for that ACL", self.0);
        Refusal { denied: Some((self.0, subject.map(Subject::to_string))), ..Refusal::new(Code::Denied, message) }
    }
}
