//! Once the faults have ended, a broker in maintenance leads only partitions that no other in-sync replica can lead.

use super::NodeView;

pub(crate) fn is_vacated(nodes: &[NodeView], broker: i32) -> bool {
    nodes.iter().all(|view| {
        let image = view.node.image();
        let mut led = image.topics.all().flat_map(|topic| &topic.partitions).filter(|it| it.leader == broker);
        led.all(|partition| partition.isr.iter().all(|id| *id == broker || !image.brokers.may_lead(*id)))
    })
}
