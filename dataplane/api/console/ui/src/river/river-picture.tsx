/** The picture of a stream's shards over time. */

import { useLayoutEffect, useMemo, useRef, useState } from 'preact/hooks';
import type { StreamHistory } from '../api/types';
import { axisClock, day, moment, percent, shortShardId } from '../format';
import { navigate, to } from '../router';
import { isDark } from '../theme';
import { draw } from './draw';
import { type Band, type Point, bandAt, layOut } from './layout';
import { ReshardMarks } from './reshard-marks';
import { ShardLabels } from './shard-labels';
import { moveByKey, showBetween, ticks } from './time-range';

const DAY_MS = 24 * 3600 * 1000;
const MIN_DRAG = 6;

type Props = { stream: string; history: StreamHistory };

export function RiverPicture({ stream, history }: Props) {
  const area = useRef<HTMLDivElement>(null);
  const canvas = useRef<HTMLCanvasElement>(null);
  const [width, setWidth] = useState(0);
  const [pointer, setPointer] = useState<Point | null>(null);
  const [dragStart, setDragStart] = useState<number | null>(null);
  const open = history.Shards.filter((shard) => shard.ClosedAt === null || shard.ClosedAt >= history.End).length;
  const height = Math.min(600, Math.max(280, open * 27));

  useLayoutEffect(() => {
    const observer = new ResizeObserver(([entry]) => setWidth(entry?.contentRect.width ?? 0));
    observer.observe(area.current!);
    return () => observer.disconnect();
  }, []);

  const time = { start: history.Start, end: history.End, now: history.Now };
  const size = { width, height };
  const river = useMemo(() => layOut(history.Shards, history.Reshards, time, size), [history, width, height]);
  useLayoutEffect(() => {
    if (canvas.current && width > 0) draw(canvas.current, river, history, size);
  }, [river, isDark.value]);

  const timeAt = (x: number) => history.Start + (x / width) * (history.End - history.Start);
  const positionOf = (event: PointerEvent): Point => {
    const box = area.current!.getBoundingClientRect();
    return [Math.min(width, Math.max(0, event.clientX - box.left)), event.clientY - box.top];
  };
  const isDragging = dragStart !== null && pointer !== null && Math.abs(pointer[0] - dragStart) > MIN_DRAG;

  const release = (event: PointerEvent) => {
    const point = positionOf(event);
    if (isDragging) {
      const [from, until] = [dragStart, point[0]].sort((a, b) => a - b) as Point;
      showBetween(timeAt(from), timeAt(until), history.Now);
    } else if (dragStart !== null) {
      const band = bandAt(river.bands, point);
      if (band) navigate(to('streams', stream, 'shards', band.shard.ShardId));
    }
    setDragStart(null);
  };

  return (
    <div class="river">
      <div
        ref={area}
        class="river-area"
        style={{ height: `${height}px` }}
        tabIndex={0}
        role="group"
        aria-label={summary(history, open)}
        aria-keyshortcuts="+ - ArrowLeft ArrowRight 0"
        onKeyDown={(event) => {
          if (event.target === event.currentTarget && !event.ctrlKey && !event.metaKey && moveByKey(event.key, time))
            event.preventDefault();
        }}
        onPointerMove={(event) => setPointer(event.target instanceof HTMLButtonElement ? null : positionOf(event))}
        onPointerLeave={() => {
          setPointer(null);
          setDragStart(null);
        }}
        onPointerDown={(event) => {
          if (event.target !== canvas.current || event.button !== 0) return;
          event.currentTarget.setPointerCapture(event.pointerId);
          setDragStart(positionOf(event)[0]);
        }}
        onPointerUp={release}
        onPointerCancel={() => setDragStart(null)}
      >
        <canvas ref={canvas} />
        {isDragging && (
          <div
            class="selection"
            style={{ left: `${Math.min(dragStart, pointer[0])}px`, width: `${Math.abs(pointer[0] - dragStart)}px` }}
          />
        )}
        {pointer && width > 0 && (
          <Crosshair
            point={pointer}
            width={width}
            at={timeAt(pointer[0])}
            band={bandAt(river.bands, pointer)}
            history={history}
          />
        )}
        <ReshardMarks confluences={river.confluences} width={width} now={history.Now} />
      </div>
      <ShardLabels stream={stream} bands={river.bands} width={width} height={height} />
      <TimeAxis history={history} width={width} />
    </div>
  );
}

function summary(history: StreamHistory, open: number): string {
  const changes = history.Reshards.length;
  const from = history.Reshards[0]?.ShardCountBefore ?? open;
  return `Shards of the stream from ${moment(history.Start)} to ${moment(history.End)}: ${from} became ${open} in ${changes} reshards. The list of reshards below says why.`;
}

function Crosshair({
  point,
  width,
  at,
  band,
  history,
}: {
  point: Point;
  width: number;
  at: number;
  band: Band | undefined;
  history: StreamHistory;
}) {
  const load = band?.shard.Load[Math.floor((at - history.Start) / history.Step)] ?? null;
  const side = point[0] > width - 190 ? { right: `${width - point[0] + 12}px` } : { left: `${point[0] + 12}px` };
  return (
    <div aria-hidden="true" class="crosshair">
      <i style={{ left: `${point[0]}px` }} />
      <div class="tip" style={{ ...side, top: `${Math.max(0, point[1] - 44)}px` }}>
        {band ? (
          <>
            <b>Shard {shortShardId(band.shard.ShardId)}</b> {load === null ? 'load unknown' : percent(load)}
          </>
        ) : (
          'no shard'
        )}
        <br />
        <span class="muted">{moment(at)}</span>
      </div>
    </div>
  );
}

function TimeAxis({ history, width }: { history: StreamHistory; width: number }) {
  const length = history.End - history.Start;
  const { step, times } = ticks(history.Start, history.End, Math.max(2, width / 110));
  return (
    <ol class="time-axis" aria-hidden="true">
      {times.map((at) => (
        <li key={at} style={{ left: `${((at - history.Start) / length) * width}px` }}>
          {step >= DAY_MS || at === new Date(at).setHours(0, 0, 0, 0) ? day(at) : axisClock(at, step)}
        </li>
      ))}
    </ol>
  );
}
