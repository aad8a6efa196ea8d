/** Splits a shard or merges it with a neighbour, after saying what follows. */

import { useState } from 'preact/hooks';
import { call } from '../api/client';
import type { ShardDetails } from '../api/types';
import { Dialog } from '../components/dialog';
import { percent, shortShardId } from '../format';
import { loadBackground } from '../river/colours';

type Action = { kind: 'split' } | { kind: 'merge'; index: number };

type Props = { stream: string; shard: ShardDetails; maySplit: boolean; mayMerge: boolean; onDone: () => void };

export function ReshardActions({ stream, shard, maySplit, mayMerge, onDone }: Props) {
  const [action, setAction] = useState<Action | null>(null);
  const { Split: split, Merges: merges } = shard;
  const close = () => setAction(null);
  return (
    <>
      {maySplit && split && (
        <div class="reshard-action">
          <Boxes loads={[shard.Load]} />
          <span aria-hidden="true">→</span>
          <Boxes loads={split.Shares.map((share) => share * shard.Load)} />
          <button type="button" class="button" onClick={() => setAction({ kind: 'split' })}>
            Split here
          </button>
        </div>
      )}
      {mayMerge &&
        merges.map((merge, index) => (
          <div key={merge.ShardToMerge} class="reshard-action">
            <Boxes loads={[shard.Load, Math.max(0, merge.Load - shard.Load)]} />
            <span aria-hidden="true">→</span>
            <Boxes loads={[merge.Load]} />
            <button type="button" class="button" onClick={() => setAction({ kind: 'merge', index })}>
              Merge with {shortShardId(neighbour(shard, merge))}
            </button>
          </div>
        ))}
      {action?.kind === 'split' && split && (
        <Dialog
          title={`Split shard ${shortShardId(shard.ShardId)}?`}
          action="Split"
          onClose={close}
          onConfirm={() =>
            call('SplitShard', {
              StreamName: stream,
              ShardToSplit: shard.ShardId,
              NewStartingHashKey: split.NewStartingHashKey,
            }).then(onDone)
          }
        >
          <p>
            Two new shards take its place, with {percent(split.Shares[0])} and {percent(split.Shares[1])} of its load: they will
            use {percent(split.Shares[0] * shard.Load)} and {percent(split.Shares[1] * shard.Load)} of the write limit.
          </p>
          <Consequence />
        </Dialog>
      )}
      {action?.kind === 'merge' && merges[action.index] && (
        <MergeDialog stream={stream} shard={shard} merge={merges[action.index]!} onClose={close} onDone={onDone} />
      )}
    </>
  );
}

type Merge = ShardDetails['Merges'][number];

const neighbour = (shard: ShardDetails, merge: Merge): string =>
  merge.ShardToMerge === shard.ShardId ? merge.AdjacentShardToMerge : merge.ShardToMerge;

function MergeDialog({
  stream,
  shard,
  merge,
  onClose,
  onDone,
}: {
  stream: string;
  shard: ShardDetails;
  merge: Merge;
  onClose: () => void;
  onDone: () => void;
}) {
  const { ShardToMerge, AdjacentShardToMerge, Load: load } = merge;
  return (
    <Dialog
      title={`Merge shards ${shortShardId(shard.ShardId)} and ${shortShardId(neighbour(shard, merge))}?`}
      action="Merge"
      onClose={onClose}
      onConfirm={() => call('MergeShards', { StreamName: stream, ShardToMerge, AdjacentShardToMerge }).then(onDone)}
    >
      <p>
        One new shard takes their place. It will use {percent(load)} of the write limit.
        {load > 1 && <b class="text-Error"> It will throttle records, because their load together is above its limit.</b>}
      </p>
      <Consequence />
    </Dialog>
  );
}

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
