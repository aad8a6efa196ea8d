/** Splits a shard or merges it with a neighbour, after saying what follows. */

import { useState } from 'preact/hooks';
import { call } from '../api/client';
import type { ShardDetails, StreamDetails } from '../api/types';
import { Dialog } from '../components/dialog';
import { percent, shortShardId } from '../format';
import { checkSameStream } from '../manage/operations';
import { loadBackground } from '../river/colours';
import { navigate, to } from '../router';
import { may } from '../stream/stream-frame';

type Split = NonNullable<ShardDetails['Split']>;
type Merge = ShardDetails['Merges'][number];

/** A shard that opened this recently has no counted traffic yet. */
const UNCOUNTED_MS = 15_000;

type Props = { stream: StreamDetails; shard: ShardDetails };

export function ReshardActions({ stream, shard }: Props) {
  // A dialog keeps what the user has chosen, while the neighbours and the best place for a split change.
  const [chosen, setChosen] = useState<{ split: Split } | { merge: Merge } | null>(null);
  const split = may(stream, 'SplitShard') ? shard.Split : null;
  const merges = may(stream, 'MergeShards') ? shard.Merges : [];
  const dialog = { stream, shard, onClose: () => setChosen(null) };
  return (
    <>
      {(split || merges.length > 0) && (
        <section class="card" aria-labelledby="change-title">
          <header>
            <h2 id="change-title">Split or merge</h2>
            <small>load of the shards before and after</small>
          </header>
          <div class="body">
            {split && (
              <Offer
                title="Split here"
                loads={isCounted(stream, shard.ShardId) && [[shard.Load], split.Shares.map((share) => share * shard.Load)]}
                onClick={() => setChosen({ split })}
              />
            )}
            {merges.map((merge) => (
              <Offer
                key={merge.ShardToMerge}
                title={`Merge with ${shortShardId(neighbour(shard, merge))}`}
                loads={areCounted(stream, merge) && [[shard.Load, Math.max(0, merge.Load - shard.Load)], [merge.Load]]}
                onClick={() => setChosen({ merge })}
              />
            ))}
          </div>
        </section>
      )}
      {chosen && ('split' in chosen ? <SplitDialog {...dialog} {...chosen} /> : <MergeDialog {...dialog} {...chosen} />)}
    </>
  );
}

const neighbour = (shard: ShardDetails, merge: Merge): string =>
  merge.ShardToMerge === shard.ShardId ? merge.AdjacentShardToMerge : merge.ShardToMerge;

const isCounted = (stream: StreamDetails, id: string): boolean =>
  stream.Shards.some((shard) => shard.ShardId === id && stream.Now - (shard.OpenedAt ?? 0) >= UNCOUNTED_MS);

const areCounted = (stream: StreamDetails, merge: Merge): boolean =>
  isCounted(stream, merge.ShardToMerge) && isCounted(stream, merge.AdjacentShardToMerge);

const UNKNOWN_LOAD = 'The load of a new shard is not known yet.';

/** `loads` are those before and after. */
function Offer({ title, loads, onClick }: { title: string; loads: [number[], number[]] | false; onClick: () => void }) {
  return (
    <div class="reshard-action">
      {loads ? (
        <>
          <Boxes loads={loads[0]} />
          <span aria-hidden="true">→</span>
          <Boxes loads={loads[1]} />
        </>
      ) : (
        <span class="muted">{UNKNOWN_LOAD}</span>
      )}
      <button type="button" class="button" onClick={onClick}>
        {title}
      </button>
    </div>
  );
}

async function reshard(stream: StreamDetails, change: () => Promise<unknown>): Promise<void> {
  await checkSameStream(stream);
  await change();
  navigate(to('streams', stream.StreamName));
}

function SplitDialog({ stream, shard, split, onClose }: Props & { split: Split; onClose: () => void }) {
  const { StreamName } = stream;
  const [lower, upper] = split.Shares;
  const input = { StreamName, ShardToSplit: shard.ShardId, NewStartingHashKey: split.NewStartingHashKey };
  return (
    <Dialog
      title={`Split shard ${shortShardId(shard.ShardId)} of ${StreamName}?`}
      action="Split"
      isDisabled={shard.Split === null}
      onClose={onClose}
      onConfirm={() => reshard(stream, () => call('SplitShard', input))}
    >
      {shard.Split === null ? (
        <Outdated />
      ) : (
        <p>
          Two new shards take its place, with {percent(lower)} and {percent(upper)} of its load.{' '}
          {isCounted(stream, shard.ShardId)
            ? `They will use ${percent(lower * shard.Load)} and ${percent(upper * shard.Load)} of the write limit.`
            : UNKNOWN_LOAD}
        </p>
      )}
      <Consequence />
    </Dialog>
  );
}

function MergeDialog({ stream, shard, merge, onClose }: Props & { merge: Merge; onClose: () => void }) {
  const { StreamName } = stream;
  const input = { StreamName, ShardToMerge: merge.ShardToMerge, AdjacentShardToMerge: merge.AdjacentShardToMerge };
  const other = neighbour(shard, merge);
  const current = shard.Merges.find((it) => neighbour(shard, it) === other);
  return (
    <Dialog
      title={`Merge shards ${shortShardId(shard.ShardId)} and ${shortShardId(other)} of ${StreamName}?`}
      action="Merge"
      isDisabled={!current}
      onClose={onClose}
      onConfirm={() => reshard(stream, () => call('MergeShards', input))}
    >
      {current ? (
        <p>
          One new shard takes their place.{' '}
          {areCounted(stream, merge) ? `It will use ${percent(current.Load)} of the write limit.` : UNKNOWN_LOAD}
          {current.Load > 1 && <b class="text-Error"> It will throttle records, because their load together is above its limit.</b>}
        </p>
      ) : (
        <Outdated />
      )}
      <Consequence />
    </Dialog>
  );
}

const Outdated = () => <p class="text-Warning">The shards have changed since you opened this dialog. Cancel, and choose again.</p>;

const Consequence = () => (
  <p class="muted">The stream serves on. Consumers read the old records first, and then those of the new shards.</p>
);

/** Shards as boxes with their load. */
function Boxes({ loads }: { loads: number[] }) {
  return (
    <span class="boxes">
      {loads.map((load, index) => (
        <span key={index} class={load > 1 ? 'text-Error' : ''}>
          <i style={{ background: loadBackground(load) }} aria-hidden="true" />
          {percent(load)}
        </span>
      ))}
    </span>
  );
}
