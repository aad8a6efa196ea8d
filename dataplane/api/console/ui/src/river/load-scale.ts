/**
 * The colours of load, for the river, the bars and the legend.
 *
 * A scale moves away from the brightness of the page with every step, and has only warm hues. Each way from blue to red leads
 * through grey for some colour-blind readers, and grey looks calm.
 */

export type Colour = readonly [red: number, green: number, blue: number];

export type LoadScale = {
  /** At equal distances, from an idle shard to the limit. */
  stops: Colour[];
  aboveLimit: Colour;
  /** The stripes on `aboveLimit`. */
  stripe: Colour;
  unknown: Colour;
};

const rgb = (hex: number): Colour => [hex >> 16, (hex >> 8) & 0xff, hex & 0xff];

export const LIGHT: LoadScale = {
  stops: [0xf8f1e2, 0xf4e0b2, 0xf1bd6c, 0xe8843a, 0xc42f16].map(rgb),
  aboveLimit: rgb(0x80091f),
  stripe: rgb(0xb8505a),
  unknown: rgb(0xe1e6ea),
};

export const DARK: LoadScale = {
  stops: [0x322a23, 0x573c24, 0x8c5022, 0xc96724, 0xff8a45].map(rgb),
  aboveLimit: rgb(0xffc2a8),
  stripe: rgb(0xf0583a),
  unknown: rgb(0x2b353c),
};

/** `load` is a share of the limit, or null if it is unknown. */
export function colourOf({ stops, aboveLimit, unknown }: LoadScale, load: number | null): Colour {
  if (load === null) return unknown;
  if (load > 1) return aboveLimit;
  const position = Math.max(0, load) * (stops.length - 1);
  const from = stops[Math.floor(position)] ?? unknown;
  const to = stops[Math.ceil(position)] ?? unknown;
  const mix = (channel: 0 | 1 | 2) => Math.round(from[channel] + (to[channel] - from[channel]) * (position % 1));
  return [mix(0), mix(1), mix(2)];
}

/** The light of an sRGB channel, from 0 to 1. */
export const linear = (channel: number): number =>
  channel <= 10 ? channel / 255 / 12.92 : ((channel / 255 + 0.055) / 1.055) ** 2.4;

/** At this relative luminance, black and white text have the same contrast ratio of WCAG, 4.58. */
const MIDDLE_LUMINANCE = 0.179;

/** The colour of a label on `background`. */
export function labelOn([red, green, blue]: Colour): Colour {
  const luminance = 0.2126 * linear(red) + 0.7152 * linear(green) + 0.0722 * linear(blue);
  return rgb(luminance < MIDDLE_LUMINANCE ? 0xffffff : 0x000000);
}
