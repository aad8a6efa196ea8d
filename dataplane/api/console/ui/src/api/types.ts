/** The shapes of the console's API. Times are milliseconds since 1970, rates are per second, hash keys are decimal numbers. */

import type { ManifestOperations } from './manifests';

export type Level = 'Ok' | 'Warning' | 'Error';

export type Session = {
  User: string | null;
  IsAnonymous: boolean;
  /** Whether the permissions of the user can hide streams, consumers and pipes. */
  IsLimited: boolean;
  IsReadOnly: boolean;
  /** The port of the Kinesis API. */
  ApiPort: number;
  AcceptsTokens: boolean;
  Version: string;
  AccountId: string;
  Region: string;
};

export type Lag = { Records: number; Seconds: number };

export type Rates = { IncomingBytes: number; IncomingRecords: number; OutgoingBytes: number; ThrottledRecords: number };

export type Curve = {
  Start: number;
  Step: number;
  IncomingBytes: number[];
  IncomingRecords: number[];
  OutgoingBytes: number[];
  ThrottledRecords: number[];
};

export type Problem = {
  Level: Level;
  Text: string;
  Advice: string;
  Screen: 'stream' | 'shard' | 'consumers' | 'pipes' | 'autoscaler';
  /** With the screen `stream`, the name of a queue. */
  Name: string | null;
};

export type QueueAction = 'ReceiveDeadLetterQueueRecords' | 'RestoreDeadLetterQueueRecords' | 'UpdateDeadLetterQueueRecordsVisibility';

/** The beginning of a record's data in base64. `Encodings` names what the server has decoded it from. */
export type Excerpt = { Data: string; IsTruncated: boolean; Encodings: string[]; IsDamaged?: boolean };

export type Backlog = { Visible: number; InFlight: number; DeadLetters: number; OldestSeconds: number };

export type Queue = {
  QueueName: string;
  QueueARN: string;
  /** `null` if it is unknown, as is `Backlog`. */
  Status: 'CREATING' | 'ACTIVE' | null;
  Level: Level;
  Backlog: Backlog | null;
  Allowed: QueueAction[];
  MayDiscard: boolean;
};

export type QueueRecord = {
  ReceiptHandle: string;
  RecordId: string;
  PartitionKey?: string;
  Data: string;
  /** In seconds, as in the Kinesis API. */
  ApproximateArrivalTimestamp: number;
  FirstReceiveTimestamp: number;
  /** When the record became a dead letter, and when the receive began. Release 0.3 has neither time. */
  AnabranchDeadSince?: number;
  AnabranchRequestedAt?: number;
  ReceiveCount: number;
  Decoded?: Excerpt;
};

type EntryResults = { Failed: { ReceiptHandle: string; ErrorCode: string; ErrorMessage?: string }[] };

export type StreamStatus = Rates & {
  StreamName: string;
  Status: 'CREATING' | 'ACTIVE' | 'UPDATING' | 'DELETING';
  Mode: 'PROVISIONED' | 'ON_DEMAND';
  OpenShards: number;
  Curve: Curve | null;
  WorstConsumer: { ConsumerName: string; Lag: Lag; BatchWindowSeconds: number } | null;
  HasUnknownLag: boolean;
  Health: { Level: Level; Text: string; IsShared: boolean };
  Queues: Queue[];
};

export type Consumer = {
  ConsumerName: string;
  Kind: 'Application' | 'FanOut' | 'Pipe';
  StreamName: string | null;
  Lag: Lag | null;
  Shards: { ShardId: string; Owner: string | null; Lag: Lag | null }[];
  BatchWindowSeconds: number;
};

export type Blocked = { ShardId: string; SequenceNumber: string };

export type PipeCounts = { Delivered: number; Filtered: number; DeadLettered: number; Discarded: number; Expired?: number };

/** `Count` has those that are neither replayed nor discarded. */
export type PipeDeadLetters = { Count: number | null; Stream: string | null; Bucket: string | null; NeedsOverwrite: boolean };

export type PipeDeadLetter = {
  Id: string;
  FailedAt: number;
  Error: string;
  RecordCount: number;
  Records: { PartitionKey: string | null; Size: number; Data: string; IsTruncated: boolean; Decoded?: Excerpt | null }[];
};

type ChosenDeadLetters = { PipeName: string; Ids?: string[]; All?: boolean };

export type Replay = {
  ReplayId: number;
  IsRunning: boolean;
  Delivered: number;
  Rejected: number;
  Incomplete: number;
  Error: string | null;
};

export type Pipe = {
  PipeName: string;
  StreamName: string;
  Target: string;
  Level: Level;
  State: string;
  IsPaused: boolean;
  Lag: Lag | null;
  Rate: string | null;
  RecordsPerSecond: number | null;
  /** What holds up the pipe now. `State` has it too. */
  Error: string | null;
  LastError: string | null;
  Blocked: Blocked | null;
  /** The record at which the pipe waits for its target. */
  WaitingAt?: Blocked | null;
  Unmapped: string | null;
  TargetDetail: string | null;
  Counts: PipeCounts | null;
  DeadLetters: PipeDeadLetters | null;
  /** Only for a mirror, whose `StreamName` is that of its target. */
  Mirror?: { Source: string; CopiedSince: number | null; LostAt: number | null; LagSeconds: number | null };
};

export type Limits = { WriteBytes: number | null; WriteRecords: number | null; ReadBytes: number | null };

export type HashKeyRange = { StartingHashKey: string; EndingHashKey: string };

export type OpenShard = Rates & HashKeyRange & { ShardId: string; Load: number; OpenedAt: number };

export type ScheduledWindow = { Name: string; MinShards: number; Start: number; End: number };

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

export type Action =
  'GetRecords' | 'PutRecord' | 'SplitShard' | 'MergeShards' | 'ListStreamConsumers' | 'UpdatePipe' | 'ResetConsumer';

export type StreamDetails = StreamStatus & {
  Now: number;
  RetentionHours: number;
  IsEncrypted: boolean;
  CreatedAt: number;
  Problems: Problem[];
  Limits: Limits;
  Shards: OpenShard[];
  Consumers: Consumer[];
  Pipes: Pipe[];
  Autoscaling: Autoscaling | null;
  Allowed: Action[];
  Reshards: Reshard[];
  /** Those of the shard with the hottest key. */
  HottestKeys: HottestKeys | null;
};

export type ShardHistory = HashKeyRange & {
  ShardId: string;
  From: number;
  To: number;
  OpenedAt: number;
  ClosedAt: number | null;
  Parents: string[];
  ReshardId: number | null;
  Load: (number | null)[];
  IncomingBytes: (number | null)[];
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

export type StreamHistory = {
  Now: number;
  Start: number;
  End: number;
  Step: number;
  Shards: ShardHistory[];
  Reshards: Reshard[];
};

export type HotKey = { PartitionKey: string | null; HashKey: string; Share: number };

export type HottestKeys = { ShardId: string; ShardLoad: number; Keys: HotKey[] };

export type ShardDetails = Rates &
  HashKeyRange & {
    Now: number;
    ShardId: string;
    From: number;
    To: number;
    OpenedAt: number;
    ClosedAt: number | null;
    Parents: string[];
    Load: number;
    Limits: Limits;
    Curve: Curve | null;
    Replicas: { PodName: string; IsLeader: boolean; Fault: string | null }[];
    HotKeys: HotKey[];
    Split: { NewStartingHashKey: string; Shares: [number, number] } | null;
    Merges: { ShardToMerge: string; AdjacentShardToMerge: string; Load: number }[];
  };

/** A sequence number needs a `ShardId` beside it. */
export type SearchStart = 'TrimHorizon' | 'Latest' | number | string;

export type Search = {
  StreamName: string;
  ShardId?: string;
  From: SearchStart;
  PartitionKey?: string;
  Contains?: string;
  IgnoreCase?: boolean;
  Filter?: string[];
  Raw?: boolean;
  Limit?: number;
  Cursor?: string;
};

export type FoundRecord = Excerpt & {
  ShardId: string;
  SequenceNumber: string;
  SubSequenceNumber: number | null;
  PartitionKey: string | null;
  ExplicitHashKey?: string;
  ArrivedAt: number;
  Size: number;
};

export type SearchResult = {
  Records: FoundRecord[];
  SearchedRecords: number;
  SearchedBytes: number;
  IncompleteRecords: number;
  MisroutedRecords: number;
  RemainingRecords: number;
  ReachedAt: number | null;
  Cursor: string;
  IsAtEnd: boolean;
};

export type Pod = {
  PodName: string;
  Level: Level;
  State: string;
  /** `null` if the pod does not answer. */
  UsedBytes: number | null;
  FreeBytes: number | null;
  Replicas: number;
  CaughtUp: number;
  Leaders: number;
};

export type PodList = {
  Now: number;
  Pods: Pod[];
  Faults: { StreamName: string; ShardId: string; Level: Level; Text: string }[];
  FaultCount: number;
  Problems?: Problem[];
};

export type Backup = { AgeSeconds: number | null; CheckAgeSeconds: number | null; Error: string | null };

/** The operations that the console calls: what each takes and returns. */
export type Operations = ManifestOperations & {
  ListStreamStatus: [Record<string, never>, { Now: number; Streams: StreamStatus[]; Backup?: Backup }];
  DescribeStreamStatus: [{ StreamName: string }, StreamDetails];
  DescribeStreamHistory: [{ StreamName: string; Start?: number; End?: number }, StreamHistory];
  DescribeShardStatus: [{ StreamName: string; ShardId: string }, ShardDetails];
  SearchRecords: [Search, SearchResult];
  ListPodStatus: [Record<string, never>, PodList];
  ListPipes: [Record<string, never>, { Pipes: Pipe[] }];
  ListConsumers: [Record<string, never>, { Consumers: Consumer[] }];
  UpdatePipe: [
    /** `Start` is `TrimHorizon` or a time such as `2026-01-31T12:00:00Z`. */
    { PipeName: string; IsPaused?: boolean; Start?: string; SkipRecord?: Blocked },
    Record<string, never>,
  ];
  ListDeadLetters: [{ PipeName: string; NextToken?: string }, { DeadLetters: PipeDeadLetter[]; NextToken: string | null }];
  ReplayDeadLetters: [ChosenDeadLetters & { Overwrite: boolean }, { ReplayId: number }];
  DescribeReplay: [{ PipeName: string }, { Replay: Replay | null }];
  DiscardDeadLetters: [ChosenDeadLetters, { AlreadyHandled: number }];
  ResetConsumer: [
    { ConsumerName: string; StreamName?: string; Position: 'TrimHorizon' | 'Latest' | { Timestamp: number } },
    { StreamName: string; ShardCount: number },
  ];
  PutRecord: [{ StreamName: string; PartitionKey: string; Data: string }, { ShardId: string; SequenceNumber: string }];
  ReceiveDeadLetterQueueRecords: [
    { QueueARN: string; WaitTimeSeconds: number; VisibilityTimeoutSeconds: number },
    { QueueRecords: QueueRecord[] },
  ];
  AcknowledgeDeadLetterQueueRecords: [{ QueueARN: string; Entries: { ReceiptHandle: string }[] }, EntryResults];
  RestoreDeadLetterQueueRecords: [{ QueueARN: string; Entries: { ReceiptHandle: string }[] }, EntryResults];
  UpdateDeadLetterQueueRecordsVisibility: [
    { QueueARN: string; Entries: { ReceiptHandle: string; VisibilityTimeoutSeconds: number }[] },
    EntryResults,
  ];
  SplitShard: [{ StreamName: string; ShardToSplit: string; NewStartingHashKey: string }, unknown];
  MergeShards: [{ StreamName: string; ShardToMerge: string; AdjacentShardToMerge: string }, unknown];
};
