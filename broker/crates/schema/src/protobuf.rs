//! Placeholder.
use crate::{Dependency, InvalidSchema, InvalidValue};
pub(crate) struct ProtobufSchema;
impl ProtobufSchema {
    pub(crate) fn parse(_: &str, _: &[Dependency<'_>]) -> Result<Self, InvalidSchema> {
        Err(InvalidSchema("this schema type is not supported yet".into()))
    }
    pub(crate) fn print(&self) -> String {
        todo!()
    }
    pub(crate) fn normalize(&self) -> Result<String, InvalidSchema> {
        todo!()
    }
    pub(crate) fn format(&self, _: &str) -> Option<String> {
        todo!()
    }
    pub(crate) fn problems_reading(&self, _: &Self) -> Vec<String> {
        todo!()
    }
    pub(crate) fn record_name(&self, _: &[u8]) -> Option<String> {
        todo!()
    }
    pub(crate) fn validate(&self, _: &[u8]) -> Result<(), InvalidValue> {
        todo!()
    }
    pub(crate) fn decode(&self, _: &[u8]) -> Result<String, InvalidValue> {
        todo!()
    }
    pub(crate) fn encode(&self, _: &str, _: Option<&str>) -> Result<Vec<u8>, InvalidValue> {
        todo!()
    }
}
