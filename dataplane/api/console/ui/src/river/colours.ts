/** The colours of load in the current theme, for CSS and the canvas. */

import { isDark } from '../theme';
import { type Colour, DARK, LIGHT, type LoadScale, colourOf, labelOn } from './load-scale';

const scale = (): LoadScale => (isDark.value ? DARK : LIGHT);

const css = (colour: Colour): string => `rgb(${colour.join(' ')})`;

export const loadColour = (load: number | null): string => css(colourOf(scale(), load));

export const labelColour = (load: number | null): string => css(labelOn(colourOf(scale(), load)));

export const stripeColour = (): string => css(scale().stripe);

/** The background of a bar or a box. Above the limit it has stripes, as the river has. */
export function loadBackground(load: number | null): string {
  const colour = loadColour(load);
  return load !== null && load > 1 ? `repeating-linear-gradient(135deg, ${colour} 0 3.5px, ${stripeColour()} 3.5px 5px)` : colour;
}

/** All loads up to the limit, from left to right. */
export const scaleBackground = (): string => `linear-gradient(to right, ${scale().stops.map(css).join(', ')})`;
