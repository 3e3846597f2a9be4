// The row id and the first columns of a table with partitions of several topics.
import { TopicLink } from "./links";
import { type Column, text } from "./table";

interface TopicPartition {
  topic: string;
  partition: number;
}

export const partitionId = (row: TopicPartition) => `${row.topic} ${row.partition}`;

export const PARTITION_COLUMNS: Column<TopicPartition>[] = [
  { title: "Topic", value: (row) => row.topic, cell: (row) => <TopicLink name={row.topic} /> },
  text("Partition", (row) => row.partition),
];
