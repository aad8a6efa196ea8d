/** Why the number of shards changed, as sentences. */

import type { HotKey, Reshard } from '../api/types';
import { userName, shorten } from '../format';

const BECAUSE: Record<string, string> = {
  WriteLoadHigh: 'because the write load was high',
  WriteLoadLow: 'because the write load was low',
  Rebalance: 'to move load to other pods',
  WriteLoadUneven: 'because the write load was uneven',
  ConsumerLag: 'because a consumer was falling behind',
  ShardCountOutOfRange: 'because the number of shards was outside its limits',
  SpecChanged: 'because the DataStream changed',
  Manual: 'by a Reshard object',
  Adopted: 'for an earlier stream of this name',
};

const CALLER = /^by (arn:\S+)$/;

const percent = (share: string) => `${Math.round(Number(share) * 100)} %`;

const capitalized = (text: string): string => text.charAt(0).toUpperCase() + text.slice(1);

/** The measurements of the autoscaler in the words of the console. */
const plain = (text: string): string =>
  text
    .replace(/write load of ([\d.]+) shards/, (_, shards) => `all shards together: on average ${percent(shards)} of the limit of one`)
    .replace(/a load of (\d+\.\d+)/g, (_, load) => percent(load))
    .replace(/load ([\d.]+) of its limit over 15 s, ([\d.]+) over 60 s/g, (_, fast, slow) =>
      `${percent(fast)} of its limit over 15 s, ${percent(slow)} over 60 s`,
    )
    // The stored reason of a reshard may have this word.
    .replace(/% refused/g, '% throttled')
    .replace(/, ([\d.]+) expected/g, (_, demand) => `, ${percent(demand)} expected soon`)
    .replace(/bursts of ([\d.]+) times/g, (_, peak) => `bursts of ${percent(peak)} of`)
    .replace(/(together|peaks of|uses|the busiest has|the mean is) (\d+\.\d+)/g, (_, words, share) => `${words} ${percent(share)}`)
    .replace(/, low for/g, ', for');

/** The sentences after the word that `headline` explains, without the numbers of shards beside it. */
function sentencesOf(reason: string): string[] {
  const text = reason.replace(/^[A-Z][A-Za-z]+:? /, '').replace(/^\d+ to \d+ shards \((.*?)\)/, '$1');
  return plain(shorten(text))
    .split('; ')
    .filter((sentence) => sentence !== '');
}

export function headline({
  Trigger: trigger,
  Reason: reason,
  ShardCountBefore: before,
  ShardCountAfter: after,
}: Reshard): string {
  const what = after > before ? 'Split' : after < before ? 'Merged' : 'Resharded';
  const because = BECAUSE[trigger];
  if (because) return `${what} ${because}`;
  const caller = CALLER.exec(sentencesOf(reason)[0] ?? '')?.[1];
  return caller ? `${what} by ${userName(caller)} with ${trigger}` : `${what} with ${trigger}`;
}

export const explain = (reshard: Reshard) => ({
  headline: headline(reshard),
  details: sentencesOf(reshard.Reason)
    .filter((sentence) => sentence !== reshard.Trigger)
    .map(capitalized),
});

/** A decision of the autoscaler in one sentence. */
export function readable(decision: string): string {
  const text = plain(shorten(decision));
  const because = BECAUSE[/^\w+/.exec(text)?.[0] ?? ''];
  return because ? text.replace(/^\w+/, capitalized(because)) : text;
}

/** What the autoscaler says about a hot key. It knows only the hash, so the name comes from `keys`. */
export const aboutHotKey = (finding: string, keys: HotKey[]): string =>
  capitalized(plain(shorten(finding))).replace(/with hash (\d+)/g, (_, hash: string) => {
    const name = keys.find((key) => key.HashKey === hash)?.PartitionKey ?? null;
    return name === null ? `with hash ${hash.slice(0, 8)}…` : `“${name}”`;
  });
