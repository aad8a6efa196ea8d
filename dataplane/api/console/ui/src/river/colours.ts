/** The colour of a load. The colours are in `styles/theme.css`, for the light and the dark theme. */

import { computed } from '@preact/signals';
import { isDark } from '../theme';

type Colour = [red: number, green: number, blue: number];

/** The load of each colour `--load-0`, `--load-1`, …: blue as long as there is room, warm near the limit. */
const LOADS = [0, 0.2, 0.4, 0.6, 0.74, 0.84, 0.93, 1];

function read(name: string): Colour {
  const probe = document.body.appendChild(document.createElement('i'));
  probe.style.color = `var(${name})`;
  const [red = 0, green = 0, blue = 0] =
    getComputedStyle(probe)
      .color.match(/[\d.]+/g)
      ?.map(Number) ?? [];
  probe.remove();
  return [red, green, blue];
}

const palette = computed(() => {
  isDark.value;
  return { scale: LOADS.map((_, index) => read(`--load-${index}`)), over: read('--load-over'), unknown: read('--load-unknown') };
});

const css = (colour: Colour): string => `rgb(${colour.map(Math.round).join(' ')})`;

function colourOf(load: number | null): Colour {
  const { scale, over, unknown } = palette.value;
  if (load === null) return unknown;
  if (load > 1) return over;
  const above = Math.max(
    1,
    LOADS.findIndex((it) => it >= load),
  );
  const [low, high] = [LOADS[above - 1] ?? 0, LOADS[above] ?? 1];
  const share = (Math.max(0, load) - low) / (high - low);
  const [from, to] = [scale[above - 1] ?? over, scale[above] ?? over];
  return from.map((value, index) => value + ((to[index] ?? value) - value) * share) as Colour;
}

export const loadColour = (load: number | null): string => css(colourOf(load));

/** Whether white text is easier to read on the colour than black text. */
export function isDeep(load: number | null): boolean {
  const [red, green, blue] = colourOf(load);
  return 0.299 * red + 0.587 * green + 0.114 * blue < 110;
}
