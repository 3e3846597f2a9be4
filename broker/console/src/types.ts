// The responses of the JSON API (docs/reference/console-api.md).

export interface Failure {
  kind: string;
  code: string | null;
  message: string;
}

export interface Session {
  principal: string | null;
  /** Without a quorum, the node's metadata may be out of date. Null before a login. */
  has_quorum: boolean | null;
  methods: ("password" | "token" | "certificate")[];
  node: number;
  version: string;
}

export interface Broker {
  id: number;
  host: string;
  port: number;
  rack: string | null;
  fenced: boolean;
  responds: boolean;
  leaders: number;
  replicas: number;
}

export interface Cluster {
  id: string;
  brokers: Broker[];
  topics: number;
  partitions: number;
  offline: number;
  under_replicated: number;
}

export interface QuorumReplica {
  id: number;
  lag: number | null;
  responsive: boolean;
}

export interface Quorum {
  leader: number;
  epoch: number;
  high_watermark: number;
  has_majority: boolean;
  voters: QuorumReplica[];
  observers: QuorumReplica[];
}

export interface LogDir {
  broker: number;
  path: string;
  offline: boolean;
  total_bytes: number | null;
  free_bytes: number | null;
}

export interface Finding {
  severity: "critical" | "warning" | "skipped";
  check: string;
  summary: string;
  remedy: string;
}

export interface Sample {
  time: number;
  bytes_in: number;
  bytes_out: number;
  records_in: number;
  produce_p50_ms: number | null;
  produce_p99_ms: number | null;
}

export interface BrokerActivity {
  broker: number;
  samples: Sample[];
  problems: string[];
  error: Failure | null;
}

export interface TopicSummary {
  name: string;
  internal: boolean;
  partitions: number;
  replication_factor: number;
  under_replicated: number;
  offline: number;
  bytes: number | null;
}

export interface Partition {
  partition: number;
  leader: number | null;
  replicas: number[];
  isr: number[];
  start_offset: number | null;
  end_offset: number | null;
  bytes: number | null;
  remote_bytes: number | null;
}

export interface Topic {
  name: string;
  id: string;
  internal: boolean;
  partitions: Partition[];
  /** Present if the durability raises the minimum ISR above `min.insync.replicas`. */
  min_isr_note?: string;
}

export interface ConfigEntry {
  name: string;
  value: string | null;
  source: string;
  /** What `source` sets, if the broker uses another value. */
  configured?: string;
  read_only: boolean;
  sensitive: boolean;
}

export type Position = "start" | "end" | { offset: number } | { timestamp: number } | { shift: number };

export type Payload = null | string | { base64: string };

/** A key or value that names a schema. It has either `json` or `error`. */
export interface Decoded {
  /** A number or a GUID. */
  schema_id: number | string;
  json: string | null;
  error: Failure | null;
}

export type Part = "key" | "value";

/** A key or value that was read as a type such as `long`. It has either `text` or `error`. */
export interface Typed {
  type: string;
  text: string | null;
  error: Failure | null;
}

export interface Resent {
  partition: number;
  offset: number;
  warning: string | null;
}

/** Why a record of a transaction does not count as committed. */
export type Uncommitted = "aborted" | "pending" | "unknown";

export interface KafkaRecord {
  partition: number;
  offset: number;
  timestamp: number;
  key: Payload;
  value: Payload;
  headers: { key: string; value: Payload }[];
  transaction?: Uncommitted;
  decoded_key?: Decoded;
  decoded_value?: Decoded;
  typed_key?: Typed;
  typed_value?: Typed;
}

export interface RecordPage {
  records: KafkaRecord[];
  scanned: number;
  /** How many of the scanned records the filter could not check. */
  unchecked: number;
  first_unchecked: { partition: number; offset: number; reason: string }[];
  /** The fields of `where` that no scanned record had. Absent if `where` has read no record. */
  missing_fields?: string[];
  at_end: boolean;
  /** In offsets. Only a read with an end has it. */
  progress?: { remaining: number; total: number };
  cursor: { next: Record<number, number>; range?: { end: Record<number, number> } };
}

export interface Right {
  operation: "read" | "write" | "create" | "delete" | "alter" | "describe" | "describe_configs" | "alter_configs";
  resource: "cluster" | "topic" | "group" | "subject";
  /** Without a name, the right on any resource of this kind counts. */
  name?: string;
}

interface GroupListing {
  name: string;
  type: string;
  state: string;
  coordinator: number;
  lag: number | null;
  error: Failure | null;
}

export interface GroupSummary extends GroupListing {
  members: number;
  topics: string[];
}

export interface Member {
  id: string;
  client_id: string;
  host: string;
  assignment: Record<string, number[]>;
}

export interface GroupOffset {
  topic: string;
  partition: number;
  committed: number | null;
  end_offset: number | null;
  lag: number | null;
  member: string | null;
}

export interface Group extends GroupListing {
  members: Member[];
  offsets: GroupOffset[];
}

export interface OffsetChange {
  topic: string;
  partition: number;
  from: number | null;
  to: number;
}

export interface ResetPlan {
  changes: OffsetChange[];
  topic_ids: Record<string, string>;
  warnings?: string[];
  rejoin?: Rejoin;
}

export interface RejoinedMember extends Member {
  offsets: Record<string, Record<number, number>>;
}

export interface Rejoin {
  removed: number;
  members: RejoinedMember[] | null;
  missing: unknown[];
  warning: string | null;
}

export interface Reassignment {
  topic: string;
  partition: number;
  replicas: number[];
  adding: number[];
  removing: number[];
  /** What the new replicas need in all. */
  bytes: number | null;
  copied_bytes: number;
  /** Why the move cannot finish by itself. */
  stuck: string | null;
}

/** What a call would do. */
export interface Plan {
  /** Empty if it would change nothing. */
  changes: string[];
  warnings: string[];
}

export interface User {
  name: string;
  /** Changes with the password. */
  id: string;
  /** Whether the nodes log in as this user. */
  is_node_login: boolean;
  credentials: { mechanism: string; iterations: number }[];
}

export interface Quota {
  entity: Record<string, string | null>;
  values: Record<string, number>;
}

export interface Acl {
  principal: string;
  host: string;
  resource_type: string;
  resource_name: string;
  pattern_type: string;
  operation: string;
  permission: string;
}

export interface Role {
  name: string;
  /** Each is User:NAME or Group:NAME. */
  members: string[];
  acls: Acl[];
}

export interface OwnAccess {
  principal: string;
  /** The groups of the bearer token. */
  groups: string[];
  roles: string[];
  has_authorizer: boolean;
  is_super_user: boolean;
  /** Those of the user, its groups, its roles and User:*. */
  acls: Acl[];
  quotas: Quota[];
}

export interface AccessDecision {
  principal: string;
  allowed: boolean;
  /** The ACL that decides, if one does. */
  acl: Acl | null;
  explanation: string;
}

export interface Breach {
  topic: string;
  faults: string[];
}

/** A guardrail. It also has a field for each of its other bounds. */
export interface Rule {
  /** Empty in the rule for all other topics. */
  prefix: string;
  summary: string;
  max_total_partitions: number | null;
  /** Null if the user may not see all of its topics. */
  partitions: number | null;
  breaking_topics: number;
  /** May list fewer than `breaking_topics`. */
  breaches: Breach[];
  /** The bounds that a new topic with the cluster's defaults breaks. */
  default_faults: string[];
}

export interface Rules {
  rules: Rule[];
  is_exempt: boolean;
  binds_nobody: boolean;
}

export interface QueueFigures {
  depth: number;
  in_flight: number;
  delayed: number;
  dead_lettered: number;
  oldest_age_ms: number | null;
  dead_letter_topic: string | null;
}

export interface QueueSummary extends QueueFigures {
  name: string;
  topics: string[];
  consumers: number;
  /** Null if no leader has reported a partition. */
  paused: boolean | null;
  /** How many of the partitions the totals cover. */
  counted: "all" | "part" | "nothing";
  problems: string[];
}

export interface QueuePartition extends QueueFigures {
  group: string;
  topic: string;
  partition: number;
  dead_letter_error: string | null;
  paused: boolean;
}

export interface QueueConfig {
  /** Null for a config of the group. */
  topic: string | null;
  name: string;
  value: string | null;
}

export interface Queue extends QueueSummary {
  /** Changes if the queue gets other topics. */
  id: string;
  partitions: QueuePartition[];
  configs: QueueConfig[];
  /** Why `configs` is incomplete. */
  hidden_configs?: string[];
}

export interface MirrorPartition {
  topic: string;
  partition: number;
  state: string;
  end_offset: number;
  source_end_offset: number | null;
  lag: number | null;
  message: string | null;
}

export interface Mirror {
  name: string;
  source: string;
  state: string;
  lag: number;
  problems: string[];
  partitions: MirrorPartition[];
}

export interface DeletedTopic {
  name: string;
  id: string;
  partitions: number;
  deleted_ms: number;
  expires_ms: number;
  offline_partitions: number[];
  incomplete_partitions: number[];
  /** The size of one copy on the brokers' disks. */
  bytes: number | null;
}

export interface Subject {
  name: string;
  versions: number[];
  /** These two are null if the user may not describe the subject's configs. */
  compatibility: string | null;
  mode: string | null;
}

export interface SubjectVersion {
  subject: string;
  version: number;
}

export interface SchemaReference extends SubjectVersion {
  name: string;
}

export interface Schema {
  /** These three are null in the result for a GUID. */
  subject: string | null;
  version: number | null;
  id: number | null;
  guid: string | null;
  deleted: boolean;
  schema_type: "AVRO" | "PROTOBUF" | "JSON";
  /** As the registry stores it. */
  schema: string;
  /** The same on several lines. */
  text: string;
  references: SchemaReference[];
  metadata: object | null;
  rule_set: object | null;
  /** Empty unless the request gave a numeric id. */
  used_by: SubjectVersion[];
}

export interface DiffLine {
  change: "unchanged" | "removed" | "added";
  text: string;
}

/** The result of creating, changing or purging a queue. */
export interface QueueOutcome {
  /** If set, nothing has changed. Repeat the call with `confirmed` to go on. */
  question: string | null;
  notes: string[];
  purged?: number;
}

export interface DeadLetter {
  partition: number;
  offset: number;
  timestamp: number;
  /** These two hold at most 300 bytes. */
  key: Payload;
  value: Payload;
  reason: string | null;
  deliveries: number | null;
  /** Null if the user may not read the topic that records redrives. */
  redriven: boolean | null;
  transaction?: Uncommitted;
}

export interface DeadLetterPage {
  letters: DeadLetter[];
  /** The value of `before` for the next page. */
  older: number | null;
}

export interface RedriveTotals {
  sent: number;
  /** Dead letters whose record is gone. */
  unavailable: number;
}

export interface SchemaCheck {
  is_compatible: boolean;
  reasons: string[];
  /** Present if the schema cannot be parsed. */
  is_invalid?: true;
  compatibility: string | null;
  /** Null for a new subject. */
  latest_version: number | null;
  /** The latest version, if all are deleted. */
  deleted_version: number | null;
}

export type Dimension = "principal" | "client_id" | "address" | "topic";

/** Each is per second. */
export interface Rates {
  bytes_in: number;
  bytes_out: number;
  requests: number;
  errors: number;
  throttled_ms: number;
}

/** A name is null if it did not fit. */
export type TrafficRow = Rates & Partial<Record<Dimension, string | null>>;

export interface Top {
  by: Dimension[];
  rows: TrafficRow[];
  other: Rates | null;
  warnings: string[];
}

export interface Connection {
  broker: number;
  listener: string;
  address: string;
  principal: string;
  client_id: string;
  software: string | null;
  software_version: string | null;
  age_ms: number;
  throttled_ms: number;
}

export interface OpenConnections {
  connections: Connection[];
  warnings: string[];
}

export interface AuditEvent {
  id: string;
  time_ms: number;
  node: number;
  kind: "change" | "dropped" | "gap";
  principal: string;
  address?: string;
  action: string;
  resource: string;
  details: string;
}

export interface AuditPage {
  events: AuditEvent[];
  older: number | null;
  begins_ms: number | null;
  warnings: string[];
}
