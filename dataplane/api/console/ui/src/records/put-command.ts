/**
 * Commands of the AWS CLI that put a record again, for a POSIX shell.
 *
 * User data is in `--cli-input-json`, because the CLI interprets the values of other options: it reads `file://…` from the disk,
 * and takes `-…` for an option. Commands have only printable ASCII, so a terminal interprets nothing in them.
 */

import type { FoundRecord } from '../api/types';
import { contentOf } from './content';

export type Target = { stream: string; endpoint: string; region: string };

/** Longer text is copied as base64. With its escapes it could exceed the 128 KiB of an argument. */
const TEXT_LENGTH_MAX = 16_384;

const quote = (text: string): string => `'${text.replaceAll("'", `'\\''`)}'`;

const escape = (character: string): string => `\\u${character.charCodeAt(0).toString(16).padStart(4, '0')}`;

/** Why no command can put the same bytes. Null if one can. */
export function whyNoCommand({ Encodings: encodings, IsTruncated: isTruncated }: FoundRecord): string | null {
  if (encodings.length > 0) return `This is the data as decoded from ${encodings.join(' and ')}. Choose Raw first.`;
  return isTruncated ? 'The console has only the beginning of this record.' : null;
}

function command({ stream, endpoint, region }: Target, record: FoundRecord, data?: string): string {
  const input = {
    StreamName: stream,
    PartitionKey: record.PartitionKey ?? undefined,
    ExplicitHashKey: record.ExplicitHashKey,
    Data: data,
  };
  const json = JSON.stringify(input).replace(/[^ -~]/g, escape);
  return `aws kinesis put-record --endpoint-url ${quote(endpoint)} --region ${quote(region)} --cli-input-json ${quote(json)}`;
}

/** For version 2. Version 1 rejects `--cli-binary-format`, so it cannot put the base64 text by mistake. */
export function putCommand(target: Target, record: FoundRecord): string {
  const { text } = contentOf(record.Data);
  return text !== null && text.length <= TEXT_LENGTH_MAX && /^[ -~]*$/.test(text)
    ? `${command(target, record, text)} --cli-binary-format raw-in-base64-out`
    : `${command(target, record, record.Data)} --cli-binary-format base64`;
}

/** For version 1, which takes bytes only from a file. */
export const putCommandOfVersion1 = (target: Target, record: FoundRecord): string =>
  `printf %s ${quote(record.Data)} | base64 -d | ${command(target, record)} --data fileb:///dev/stdin`;
