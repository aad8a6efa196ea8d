/** The river with its time ranges and its legend. */

import { useRef } from 'preact/hooks';
import { now } from '../api/client';
import { usePolled } from '../api/queries';
import type { StreamHistory } from '../api/types';
import { DataNotice } from '../components/data-notice';
import { loadBackground, scaleBackground } from './colours';
import { RiverPicture } from './river-picture';
import { RANGES, SHORTEST, moveByKey, showLast, shownRange } from './time-range';

type Props = { stream: string; createdAt: number; standardRange: number };

export function RiverPanel({ stream, createdAt, standardRange }: Props) {
  const { length, end } = shownRange(standardRange);
  // A range that follows the clock starts when the stream was created, if that is later.
  const followClock = () => ({
    StreamName: stream,
    Start: Math.max(now() - length, Math.min(createdAt, now() - SHORTEST)),
    End: now(),
  });
  const input = end === null ? { StreamName: stream } : { StreamName: stream, Start: end - length, End: end };
  const { data, error } = usePolled(
    'DescribeStreamHistory',
    input,
    end === null ? Math.max(2, length / 900_000) : 0,
    end === null ? { key: length, input: followClock } : undefined,
  );
  const latest = useRef<StreamHistory | null>(null);
  latest.current = data ?? latest.current;
  const history = latest.current;
  const time = history && { start: history.Start, end: history.End, now: history.Now };
  return (
    <section class="card river-panel" aria-labelledby="river-title">
      <header>
        <h2 id="river-title">Shards over time</h2>
        <Legend />
        <div class="segments end" role="group" aria-label="Time range">
          {RANGES.map((range) => (
            <button
              key={range.name}
              type="button"
              aria-pressed={end === null && range.length === length}
              onClick={() => showLast(range.name)}
            >
              {range.title}
            </button>
          ))}
        </div>
        <div class="segments" role="group" aria-label="Zoom">
          <button
            type="button"
            aria-label="Show more time"
            title="Show more time (−)"
            onClick={() => time && moveByKey('-', time)}
          >
            −
          </button>
          <button
            type="button"
            aria-label="Show less time"
            title="Show less time (+), or drag over the picture"
            onClick={() => time && moveByKey('+', time)}
          >
            +
          </button>
        </div>
      </header>
      {error && <DataNotice data={history} error={error} />}
      {history ? <RiverPicture stream={stream} history={history} /> : <div class="river-area" style={{ height: '300px' }} />}
    </section>
  );
}

const Legend = () => (
  <p class="legend">
    load <span>0</span>
    <i class="loads" style={{ background: scaleBackground() }} aria-hidden="true" />
    <span>100 %</span>
    <i class="over" style={{ background: loadBackground(Infinity) }} aria-hidden="true" />
    <span>above the limit</span>
    <i class="unknown" style={{ background: loadBackground(null) }} aria-hidden="true" />
    <span>unknown</span>
  </p>
);
