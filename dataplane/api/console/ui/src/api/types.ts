// Generated from the Rust types by `make generate`. Do not edit.
// Times are milliseconds since 1970, rates are per second, and hash keys are decimal numbers.

import type { Json } from './manifests';

export type AppliedObject = {
  Kind: Kind;
  Name: string;
  Outcome: ApplyOutcome;
  Current: Json | null;
  Manifest: Json | null;
  NotApplied?: Record<string, Json>;
  Warnings: string[];
  RuntimeApiPort?: number;
};

export type ApplyManifestsInput = {
  Manifests: Json[];
  DryRun?: boolean;
  CreateOnly?: boolean;
};

export type ApplyManifestsOutput = {
  Objects: AppliedObject[];
};

export type ApplyOutcome = 'Created' | 'Changed' | 'Unchanged' | 'Unused';

export type Autoscaling = {
  IsPaused: boolean;
  IsDryRun: boolean;
  MinShards: number;
  MaxShards: number;
  OpenShards: number;
  RecommendedShards: number;
  Load: number;
  ThrottledShare: number;
  Waiting: string | null;
  Limited: string | null;
  HotKeys: string[];
  LastDecision: string | null;
  LastDecisionAt: number | null;
  NextMergeAt: number | null;
  ActiveWindow: ScheduledWindow | null;
  NextWindow: ScheduledWindow | null;
  InvalidWindows: string | null;
};

export type Backlog = {
  Visible: number;
  InFlight: number;
  DeadLetters: number;
  DeadLettersInFlight: number;
  OldestSeconds: number;
  Expired: number;
  StateBytes: number;
};

export type Backup = {
  AgeSeconds: number | null;
  CheckAgeSeconds: number | null;
  Error: string | null;
};

export type Consumer = {
  ConsumerName: string;
  Kind: ConsumerKind;
  StreamName: string | null;
  Lag: Lag | null;
  Shards: ConsumerShard[];
  BatchWindowSeconds: number;
  Role: SiteRole | null;
};

export type ConsumerKind = 'Application' | 'FanOut' | 'Pipe';

export type ConsumerList = {
  Consumers: Consumer[];
};

export type ConsumerShard = {
  ShardId: string;
  Owner: string | null;
  Renewal: string | null;
  Lag: Lag | null;
};

export type Curve = {
  Start: number;
  Step: number;
  IncomingBytes: number[];
  IncomingRecords: number[];
  OutgoingBytes: number[];
  ThrottledRecords: number[];
};

export type DeadLetter = {
  Id: string;
  FailedAt: number;
  Error: string;
  StreamName: string;
  ShardId: string;
  RecordCount: number;
  Records: DeadRecord[];
};

export type DeadLetterSummary = {
  Count: number | null;
  ExpiresInSeconds?: number;
  Stream: string | null;
  Bucket: string | null;
  NeedsOverwrite: boolean;
  Discarded: number;
  EverDiscarded: number;
};

export type DeadRecord = {
  SequenceNumber: string;
  PartitionKey: string;
  ArrivedAt: number;
  Size: number;
  Data: string;
  IsTruncated: boolean;
  Decoded?: Excerpt;
};

export type DeleteManifestsInput = {
  Objects: ObjectName[];
  DryRun?: boolean;
};

export type DeleteManifestsOutput = {
  Objects: DeletedObject[];
};

export type DeleteOutcome = 'Deleted' | 'NotFound';

export type DeletedObject = {
  Kind: Kind;
  Name: string;
  Outcome: DeleteOutcome;
  Losses: string[];
};

export type DescribeReplayInput = {
  PipeName: string;
};

export type DescribeReplayOutput = {
  Replay: ReplayStatus | null;
};

export type DiscardDeadLettersOutput = {
  AlreadyHandled: number;
};

export type Excerpt = {
  Data: string;
  IsTruncated: boolean;
  Encodings: string[];
  IsDamaged?: boolean;
};

export type FoundRecord = {
  ShardId: string;
  SequenceNumber: string;
  SubSequenceNumber: number | null;
  PartitionKey: string | null;
  ExplicitHashKey?: string;
  ArrivedAt: number;
  Size: number;
  Data: string;
  IsTruncated: boolean;
  Encodings: string[];
  IsDamaged?: boolean;
};

export type GetManifestsInput = {
  Kind: Kind;
  Name?: string;
  NextToken?: string;
};

export type GetManifestsOutput = {
  Objects: StoredObject[];
  NextToken?: string;
};

export type HandleDeadLettersInput = {
  PipeName: string;
  All?: boolean;
  Overwrite?: boolean;
  Ids?: string[];
};

export type Health = {
  Level: Level;
  Text: string;
  IsShared: boolean;
};

export type HistoryInput = {
  StreamName: string;
  Start?: number;
  End?: number;
};

export type HotKey = {
  PartitionKey: string | null;
  HashKey: string;
  Share: number;
};

export type HottestKeys = {
  ShardId: string;
  ShardLoad: number;
  Keys: HotKey[];
};

export type Kind = 'DataStream' | 'StreamConsumer' | 'Queue' | 'ConfigMap' | 'Secret' | 'Pipe';

export type Lag = {
  Records: number;
  Seconds: number;
};

export type LetterPage = {
  DeadLetters: DeadLetter[];
  NextToken: string | null;
};

export type Level = 'Ok' | 'Warning' | 'Error';

export type Limits = {
  WriteBytes: number | null;
  WriteRecords: number | null;
  ReadBytes: number | null;
};

export type ListConsumersInput = {
  StreamName?: string;
};

export type ListDeadLettersInput = {
  PipeName: string;
  Limit?: number;
  NextToken?: string;
};

export type Merge = {
  ShardToMerge: string;
  AdjacentShardToMerge: string;
  Load: number;
};

export type Mirror = {
  Source: string;
  Endpoint?: string;
  StartedAt: number | null;
  CopiedSince: number | null;
  CopiedUntil: number | null;
  ImportableSince: number | null;
  LostAt: number | null;
  PurgedAt?: number;
  LagSeconds: number | null;
  TargetDifferences: TargetDifference[];
  NeedsMove: boolean;
  CanCarryPositions: boolean;
  Positions: SourcePositions | null;
};

export type ObjectName = {
  Kind: Kind;
  Name: string;
};

export type Pipe = {
  PipeName: string;
  StreamName: string;
  Target: string;
  Level: Level;
  State: string;
  Phase: PipePhase | null;
  Error: string | null;
  ErrorSince: number | null;
  IsPaused: boolean;
  IsStandby: boolean;
  Role: SiteRole | null;
  HasLostWorker: boolean;
  Lag: Lag | null;
  BatchDueInSeconds?: number;
  RecordsPerSecond: number | null;
  LastError: string | null;
  Blocked: RecordId | null;
  WaitingAt: RecordId | null;
  Unmapped: string | null;
  TargetDetail: string | null;
  Counts: PipeCounts | null;
  UncountedRejections: number;
  DeadLetters: DeadLetterSummary | null;
  Mirror?: Mirror;
};

export type PipeCounts = {
  Delivered: number;
  Filtered: number;
  DeadLettered: number;
  Discarded: number;
  Expired?: number;
};

export type PipeList = {
  Pipes: Pipe[];
  IsCurrent?: boolean;
};

export type PipePhase = 'Running' | 'Paused' | 'Starting' | 'TargetUnavailable' | 'NotRunning' | 'Blocked';

export type PodList = {
  Now: number;
  Pods: PodStatus[];
  Faults: ShardFault[];
  FaultCount: number;
  Problems?: Problem[];
};

export type PodStatus = {
  PodName: string;
  Level: Level;
  State: string;
  UsedBytes: number | null;
  FreeBytes: number | null;
  Replicas: number;
  CaughtUp: number;
  Leaders: number;
};

export type Position = 'TrimHorizon' | 'Latest' | { Timestamp: number };

export type PositionKind = 'Application' | 'Pipe' | 'Queue';

export type Problem = {
  Level: Level;
  Text: string;
  Advice: string;
  Screen: Screen;
  Name: string | null;
};

export type QueueStatus = {
  QueueName: string;
  QueueARN: string;
  Status: string | null;
  Level: Level;
  Backlog: Backlog | null;
  Allowed: string[];
  Role: SiteRole | null;
};

export type Rates = {
  IncomingBytes: number;
  IncomingRecords: number;
  OutgoingBytes: number;
  ThrottledRecords: number;
};

export type RecordId = {
  ShardId: string;
  SequenceNumber: string;
};

export type ReplayDeadLettersOutput = {
  ReplayId: number;
  IsContinued: boolean;
};

export type ReplayStatus = {
  ReplayId: number;
  IsRunning: boolean;
  Delivered: number;
  Rejected: number;
  Incomplete: number;
  Error: string | null;
};

export type Replica = {
  PodName: string;
  IsLeader: boolean;
  Fault: string | null;
};

export type ResetConsumerInput = {
  ConsumerName: string;
  StreamName?: string;
  Position: Position;
  Create?: boolean;
};

export type Reshard = {
  ReshardId: number;
  StartedAt: number;
  FinishedAt: number | null;
  Trigger: string;
  Reason: string;
  ShardCountBefore: number;
  ShardCountAfter: number;
};

export type ScheduledWindow = {
  Name: string;
  MinShards: number;
  Start: number;
  End: number;
};

export type Screen = 'stream' | 'shard' | 'consumers' | 'pipes' | 'autoscaler';

export type SearchInput = {
  StreamName: string;
  ShardId?: string;
  WithDescendants?: boolean;
  From?: Json;
  Until?: number;
  PartitionKey?: string;
  Contains?: string;
  IgnoreCase?: boolean;
  Filter?: string[];
  Raw?: boolean;
  Complete?: boolean;
  Limit?: number;
  Cursor?: string;
};

export type SearchOutput = {
  Records: FoundRecord[];
  SearchedRecords: number;
  SearchedBytes: number;
  IncompleteRecords: number;
  UnreadableRecords: number;
  UnreadableReason?: string;
  MisroutedRecords: number;
  RemainingRecords: number;
  ReachedAt: number | null;
  Cursor: string;
  IsAtEnd: boolean;
};

export type ShardDetails = ShardStatus & {
  Now: number;
  From: number;
  To: number;
  ClosedAt: number | null;
  Parents: string[];
  Limits: Limits;
  Curve: Curve | null;
  Replicas: Replica[];
  HotKeys: HotKey[];
  Split: Split | null;
  Merges: Merge[];
};

export type ShardFault = {
  StreamName: string;
  ShardId: string;
  Level: Level;
  Text: string;
};

export type ShardHistory = {
  ShardId: string;
  StartingHashKey: string;
  EndingHashKey: string;
  From: number;
  To: number;
  OpenedAt: number | null;
  ClosedAt: number | null;
  Parents: string[];
  ReshardId: number | null;
  Load: (number | null)[];
  IncomingBytes: (number | null)[];
};

export type ShardInput = {
  StreamName: string;
  ShardId: string;
};

export type ShardStatus = Rates & {
  ShardId: string;
  StartingHashKey: string;
  EndingHashKey: string;
  Load: number;
  OpenedAt: number | null;
};

export type SiteRole = 'Active' | 'ActiveAtBothSites' | 'Standby' | 'StandbyButWorking';

export type Size = {
  Records: number | null;
  VolumeBytes: number | null;
  BucketBytes: number | null;
  OldestRecordAt: number | null;
  UnknownShards: number;
};

export type SourceConsumer = {
  Kind: PositionKind;
  Name: string;
  Start: number;
  IsUnknown: boolean;
};

export type SourcePositions = {
  AgeSeconds: number;
  Consumers: SourceConsumer[];
};

export type Split = {
  NewStartingHashKey: string;
  Shares: [number, number];
};

export type StoredObject = {
  Kind: Kind;
  Name: string;
  Uid: string | null;
  Manifest: Json | null;
  Owner: string | null;
  Error: string | null;
};

export type StreamDetails = StreamStatus & {
  Now: number;
  RetentionHours: number;
  IsEncrypted: boolean;
  CreatedAt: number;
  Problems: Problem[];
  Limits: Limits;
  Shards: ShardStatus[];
  ClosedShards: string[];
  PurgedAt: number | null;
  Consumers: Consumer[];
  Pipes: Pipe[];
  Autoscaling: Autoscaling | null;
  Reshards: Reshard[];
  HottestKeys: HottestKeys | null;
  Allowed: string[];
};

export type StreamHistory = {
  Now: number;
  Start: number;
  End: number;
  Step: number;
  Shards: ShardHistory[];
  Reshards: Reshard[];
};

export type StreamInput = {
  StreamName: string;
};

export type StreamList = {
  Version: string;
  Now: number;
  Streams: StreamStatus[];
  UnhealthyPipes: Pipe[];
  ApplicationsWithoutStream?: string[];
  Backup?: Backup;
};

export type StreamStatus = Rates & {
  StreamName: string;
  Status: string;
  Mode: string;
  OpenShards: number;
  Replicas: number | null;
  Curve: Curve | null;
  WorstConsumer: WorstConsumer | null;
  HasUnknownLag: boolean;
  Health: Health;
  Queues: QueueStatus[];
  Size: Size | null;
};

export type TargetDifference = {
  Field: string;
  Source: string;
  Target: string;
  IsSevere: boolean;
  Message: string;
};

export type Trial = {
  Records: TriedRecord[];
  Warnings: string[];
  Error: string | null;
};

export type TriedRecord = {
  Data: string;
  Effect: string;
  IsRejected: boolean;
};

export type UpdatePipeInput = {
  PipeName: string;
  IsPaused?: boolean;
  Start?: string;
  SkipRecord?: RecordId;
};

export type UpdatePipeOutput = {
  IsUnchanged?: boolean;
};

export type WorstConsumer = {
  ConsumerName: string;
  Lag: Lag;
  BatchWindowSeconds: number;
};
