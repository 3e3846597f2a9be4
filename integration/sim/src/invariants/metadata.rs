//! Images with the same index are identical on all nodes, and the index never decreases within an incarnation.

use std::collections::BTreeMap;
use std::sync::Arc;

use goatq_metadata::image::MetadataImage;

use super::{Invariant, NodeView};

/// Number of images to retain.
const MAX_IMAGES: usize = 64;

/// The newest images, by index, and the index that each node had.
#[derive(Debug, Default)]
pub struct SameMetadata {
    images: BTreeMap<i64, Arc<MetadataImage>>,
    applied: BTreeMap<i32, (u32, i64)>,
}

impl Invariant for SameMetadata {
    fn check(&mut self, nodes: &[NodeView]) -> Result<(), String> {
        for view in nodes {
            let image = view.node.image();
            let index = image.applied_index;
            let before = self.applied.insert(view.id, (view.incarnation, index));
            if before.is_some_and(|(incarnation, before)| incarnation == view.incarnation && before > index) {
                return Err(format!("metadata index decreased: node {} went from {before:?} to {index}", view.id));
            }
            let known = self.images.entry(index).or_insert_with(|| image.clone());
            if **known != *image {
                return Err(format!("metadata diverged: node {} has a different image at index {index}", view.id));
            }
        }
        while self.images.len() > MAX_IMAGES {
            self.images.pop_first();
        }
        Ok(())
    }
}
