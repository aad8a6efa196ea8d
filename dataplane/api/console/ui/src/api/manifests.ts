/** The shapes of the operations on manifests. */

import type { ExactNumber } from './exact-json';

export type Json = string | number | ExactNumber | boolean | null | Json[] | JsonObject;
export type JsonObject = { [name: string]: Json };

export type Kind = 'DataStream' | 'Queue' | 'Pipe';

/** `Name` is the name in the Kinesis API. */
export type ObjectName = { Kind: Kind; Name: string };

export type StoredObject = { Manifest: JsonObject | null; Owner: string | null; Error: string | null };

export type AppliedObject = {
  Kind: string;
  Name: string;
  Outcome: 'Created' | 'Changed' | 'Unchanged' | 'Unused';
  Warnings: string[];
  RuntimeApiPort?: number | null;
};

export type Trial = { Records: { Data: string; Effect: string; IsRejected: boolean }[]; Warnings: string[]; Error: string | null };

export type ManifestOperations = {
  GetManifests: [{ Kind: Kind; Name?: string }, { Objects: StoredObject[] }];
  ApplyManifests: [{ Manifests: Json[]; DryRun: boolean; CreateOnly: boolean }, { Objects: AppliedObject[] }];
  DeleteManifests: [
    { Objects: ObjectName[]; DryRun: boolean },
    { Objects: { Outcome: 'Deleted' | 'NotFound'; Losses: string[] }[] },
  ];
  TryPipe: [{ Manifests: Json[] }, Trial];
  /** Returns the documents of a YAML text. */
  yaml: [string, Json[]];
};
