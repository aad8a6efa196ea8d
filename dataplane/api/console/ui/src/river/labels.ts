/** Where the labels of the open shards are, to the right of the river. */

import type { Band } from './layout';

export const LABEL_HEIGHT = 16;

/** `y` is the middle of the label, and `bandY` that of its band. */
export type Label = { band: Band; load: number | null; bandY: number; y: number };

/** Without room for all, the fullest of each few neighbours has a label. `others` is the number of those without one. */
export function placeLabels(bands: Band[], width: number, height: number): { labels: Label[]; others: number } {
  const open = bands
    .filter((band) => band.right >= width - 1)
    .map((band): Label => {
      const y = (band.top + band.bottom) / 2;
      return { band, load: band.shard.Load.findLast((load) => load !== null) ?? null, bandY: y, y };
    })
    .sort((a, b) => a.bandY - b.bandY);
  const places = Math.floor(height / LABEL_HEIGHT);
  if (open.length <= places) return { labels: moveApart(open, height), others: 0 };

  // The last place is for the number of the others.
  const groups = places - 1;
  // In steps of 10 %: else each small change of a load would change the labels.
  const fullness = ({ load }: Label): number => Math.round((load ?? 0) * 10);
  const fullest: Label[] = [];
  open.forEach((label, index) => {
    const group = Math.floor((index * groups) / open.length);
    const before = fullest[group];
    if (!before || fullness(label) > fullness(before)) fullest[group] = label;
  });
  return { labels: moveApart(fullest, height - LABEL_HEIGHT), others: open.length - groups };
}

/** Moves labels, which are in the order of their bands, as little as possible, so that none covers another. */
function moveApart(labels: Label[], height: number): Label[] {
  const topOf = (block: Label[]): number => {
    const middle = block.reduce((sum, { bandY }) => sum + bandY, 0) / block.length;
    const blockHeight = block.length * LABEL_HEIGHT;
    return Math.max(0, Math.min(height - blockHeight, middle - blockHeight / 2));
  };
  // Labels that would cover each other become one block, in the middle of their bands.
  const blocks: Label[][] = [];
  for (const label of labels) {
    let block = [label];
    let above = blocks.at(-1);
    while (above && topOf(above) + above.length * LABEL_HEIGHT > topOf(block)) {
      block = [...above, ...block];
      blocks.pop();
      above = blocks.at(-1);
    }
    blocks.push(block);
  }
  return blocks.flatMap((block) => block.map((label, index) => ({ ...label, y: topOf(block) + (index + 0.5) * LABEL_HEIGHT })));
}
