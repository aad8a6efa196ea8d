/** Calls the operations on manifests. */

import { adminKey } from '../api/admin-key';
import { ApiError, call } from '../api/client';
import type { Kind } from '../api/manifests';
import type { Operations } from '../api/operations';
import type { StoredObject, StreamDetails } from '../api/types';
import { NOUNS } from './task';

export const isDenial = (failure: unknown): boolean => failure instanceof ApiError && failure.type === 'AccessDeniedException';

/** Only calls about pipes are signed with the admin key. All others have the permissions of the user. */
export async function callFor<Name extends keyof Operations>(
  kind: Kind,
  operation: Name,
  input: Operations[Name][0],
): Promise<Operations[Name][1]> {
  const key = kind === 'Pipe' ? adminKey.value : null;
  try {
    return await call(operation, input, undefined, key);
  } catch (failure) {
    // The server has a new key.
    if (key && isDenial(failure)) adminKey.value = null;
    throw failure;
  }
}

export async function getObject(kind: Kind, name: string): Promise<StoredObject> {
  const { Objects: objects } = await callFor(kind, 'GetManifests', { Kind: kind, Name: name });
  if (!objects[0]) throw new Error(`${name} does not exist any more.`);
  return objects[0];
}

export const replacedText = (kind: Kind, name: string): string => `The ${NOUNS[kind]} ${name} was deleted and created again.`;

/** Throws if another stream has taken the name of `stream`. The page would notice that only at its next poll. */
export async function checkSameStream({ StreamName, CreatedAt }: StreamDetails): Promise<void> {
  const present = await call('DescribeStreamStatus', { StreamName });
  if (present.CreatedAt !== CreatedAt) throw new Error(replacedText('DataStream', StreamName));
}

/** What the deletion of `object` would lose now. Throws if another object has taken its name. */
export async function lossesOf(kind: Kind, { Name, Uid }: StoredObject): Promise<string[]> {
  const { Objects: objects } = await callFor(kind, 'DeleteManifests', { Objects: [{ Kind: kind, Name }], DryRun: true });
  if ((await getObject(kind, Name)).Uid !== Uid) throw new Error(replacedText(kind, Name));
  return objects.flatMap((object) => object.Losses);
}
