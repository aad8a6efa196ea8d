/** Traffic of the last minutes below its limit. */

import { useEffect, useRef, useState } from 'preact/hooks';
import type uPlot from 'uplot';
import { axisClock, bytesPerSecond, clock, percent, recordsPerSecond } from '../format';
import { isDark } from '../theme';

const HEIGHT = 160;

type Unit = keyof typeof UNITS;

type Props = { title: string; unit: Unit; start: number; step: number; values: number[]; limit: number | null };

/** The increments give the axis round values. */
const UNITS = {
  bytes: { format: bytesPerSecond, increments: Array.from({ length: 40 }, (_, exponent) => 2 ** exponent) },
  records: {
    format: recordsPerSecond,
    increments: Array.from({ length: 9 }, (_, exponent) => [1, 2, 5].map((it) => it * 10 ** exponent)).flat(),
  },
};

function options(width: number, unit: Unit, limit: number | null, onPoint: (index: number | null) => void): uPlot.Options {
  const style = getComputedStyle(document.documentElement);
  const probe = document.body.appendChild(document.createElement('i'));
  const colour = (name: string) => {
    probe.style.color = `var(${name})`;
    return getComputedStyle(probe).color;
  };
  const axis = {
    stroke: colour('--muted'),
    grid: { stroke: colour('--line'), width: 1 },
    ticks: { show: false },
    font: `11px ${style.getPropertyValue('--font')}`,
  };
  const line = colour('--ok');
  const result: uPlot.Options = {
    width,
    height: HEIGHT,
    legend: { show: false },
    padding: [8, 8, 0, 0],
    cursor: { y: false, drag: { x: false, y: false } },
    scales: { y: { range: (_plot, _low, high) => [0, Math.max(high ?? 0, limit ?? 0) * 1.08 || 1] } },
    axes: [
      {
        ...axis,
        size: 26,
        space: 70,
        values: (_plot, times, _axis, _space, step) => times.map((at) => axisClock(at * 1000, step * 1000)),
      },
      { ...axis, size: 76, incrs: UNITS[unit].increments, values: (_plot, values) => values.map(UNITS[unit].format) },
    ],
    series: [
      {},
      { stroke: line, width: 1.5, fill: line.replace('rgb(', 'rgba(').replace(')', ', 0.14)'), points: { show: false } },
      { stroke: colour('--error-mark'), width: 1.25, dash: [5, 4], points: { show: false } },
    ],
    hooks: { setCursor: [(plot) => onPoint(plot.cursor.idx ?? null)] },
  };
  probe.remove();
  return result;
}

export function TrafficChart({ title, unit, start, step, values, limit }: Props) {
  const container = useRef<HTMLDivElement>(null);
  const plot = useRef<uPlot | null>(null);
  const [point, setPoint] = useState<number | null>(null);
  const data = useRef<uPlot.AlignedData>([[], [], []]);
  data.current = [values.map((_, index) => (start + index * step) / 1000), values, values.map(() => limit)];

  useEffect(() => {
    let isShown = true;
    const observer = new ResizeObserver(([entry]) =>
      plot.current?.setSize({ width: entry?.contentRect.width ?? 300, height: HEIGHT }),
    );
    void Promise.all([import('uplot'), import('uplot/dist/uPlot.min.css')]).then(([{ default: Plot }]) => {
      if (!isShown || !container.current) return;
      plot.current = new Plot(options(container.current.clientWidth, unit, limit, setPoint), data.current, container.current);
      observer.observe(container.current);
    });
    return () => {
      isShown = false;
      observer.disconnect();
      plot.current?.destroy();
      plot.current = null;
    };
  }, [isDark.value, unit, limit]);
  useEffect(() => plot.current?.setData(data.current), [start, values]);

  const index = point ?? values.length - 1;
  const value = values[index] ?? 0;
  return (
    <figure class="traffic-chart">
      <figcaption>
        <b>{title}</b> {UNITS[unit].format(value)}
        <span class="muted">
          {limit !== null && ` of ${UNITS[unit].format(limit)}, ${percent(value / limit)}`}
          {point !== null && ` at ${clock(start + index * step)}`}
        </span>
      </figcaption>
      <div ref={container} aria-hidden="true" style={{ minHeight: `${HEIGHT}px` }} />
    </figure>
  );
}
