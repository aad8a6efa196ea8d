/** The operations that the console calls. `make generate` writes each type that this file takes from `./types`. */

import type { Json } from './manifests';
import type * as Rust from './types';

export type Session = {
  User: string | null;
  IsAnonymous: boolean;
  /** Whether the permissions of the user can hide streams, consumers and pipes. */
  IsLimited: boolean;
  IsReadOnly: boolean;
  /** Whether the user has these permissions for any stream. */
  MayCreateStreams: boolean;
  MayUpdatePipes: boolean;
  /** The port of the Kinesis API. */
  ApiPort: number;
  AcceptsTokens: boolean;
  Version: string;
  AccountId: string;
  Region: string;
};

/** The shapes of Kinesis are fixed by AWS. These are the members that the console uses. */
export type QueueRecord = {
  ReceiptHandle: string;
  RecordId: string;
  PartitionKey?: string;
  Data: string;
  /** In seconds, as in the Kinesis API. */
  ApproximateArrivalTimestamp: number;
  FirstReceiveTimestamp: number;
  /** When the record became a dead letter, if that time is stored. */
  AnabranchDeadSince?: number;
  /** When the receive began. */
  AnabranchRequestedAt: number;
  ReceiveCount: number;
  Decoded?: Rust.Excerpt;
};

type EntryResults = { Failed: { ReceiptHandle: string; ErrorCode: string; ErrorMessage?: string }[] };

type NoInput = Record<string, never>;

/** What each operation takes and returns. */
export type Operations = {
  ApplyManifests: [Rust.ApplyManifestsInput, Rust.ApplyManifestsOutput];
  DeleteManifests: [Rust.DeleteManifestsInput, Rust.DeleteManifestsOutput];
  DescribeReplay: [Rust.DescribeReplayInput, Rust.DescribeReplayOutput];
  DescribeShardStatus: [Rust.ShardInput, Rust.ShardDetails];
  DescribeStreamHistory: [Rust.HistoryInput, Rust.StreamHistory];
  DescribeStreamStatus: [Rust.StreamInput, Rust.StreamDetails];
  DiscardDeadLetters: [Rust.HandleDeadLettersInput, Rust.DiscardDeadLettersOutput];
  GetManifests: [Rust.GetManifestsInput, Rust.GetManifestsOutput];
  ListConsumers: [Rust.ListConsumersInput, Rust.ConsumerList];
  ListDeadLetters: [Rust.ListDeadLettersInput, Rust.LetterPage];
  ListPipes: [NoInput, Rust.PipeList];
  ListPodStatus: [NoInput, Rust.PodList];
  ListStreamStatus: [NoInput, Rust.StreamList];
  PurgeStream: [Rust.StreamInput, NoInput];
  ReplayDeadLetters: [Rust.HandleDeadLettersInput, Rust.ReplayDeadLettersOutput];
  ResetConsumer: [Rust.ResetConsumerInput, { ShardCount: number }];
  SearchRecords: [Rust.SearchInput, Rust.SearchOutput];
  TryPipe: [{ Manifests: Json[] }, Rust.Trial];
  UpdatePipe: [Rust.UpdatePipeInput, Rust.UpdatePipeOutput];
  /** Returns the documents of a YAML text. */
  yaml: [string, Json[]];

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
