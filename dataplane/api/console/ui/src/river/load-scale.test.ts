import assert from 'node:assert/strict';
import { test } from 'node:test';
import { type Colour, DARK, LIGHT, colourOf, labelOn, linear } from './load-scale';

type Matrix = number[][];

/** For linear RGB, with severity 1: Machado, Oliveira and Fernandes (2009). */
const VISIONS: Record<string, Matrix> = {
  'normal vision': [
    [1, 0, 0],
    [0, 1, 0],
    [0, 0, 1],
  ],
  protanopia: [
    [0.152286, 1.052583, -0.204868],
    [0.114503, 0.786281, 0.099216],
    [-0.003882, -0.048116, 1.051998],
  ],
  deuteranopia: [
    [0.367322, 0.860646, -0.227968],
    [0.280085, 0.672501, 0.047413],
    [-0.01182, 0.04294, 0.968881],
  ],
  tritanopia: [
    [1.255528, -0.076749, -0.178779],
    [-0.078411, 0.930809, 0.147602],
    [0.004733, 0.691367, 0.3039],
  ],
};

/** The two steps from linear RGB to Oklab, in which equal distances look equal. */
const TO_CONES = [
  [0.4122214708, 0.5363325363, 0.0514459929],
  [0.2119034982, 0.6806995451, 0.1073969566],
  [0.0883024619, 0.2817188376, 0.6299787005],
];
const TO_OKLAB = [
  [0.2104542553, 0.793617785, -0.0040720468],
  [1.9779984951, -2.428592205, 0.4505937099],
  [0.0259040371, 0.7827717662, -0.808675766],
];

const dot = (row: number[], vector: number[]) => row.reduce((sum, factor, index) => sum + factor * vector[index]!, 0);
const times = (matrix: Matrix, vector: number[]) => matrix.map((row) => dot(row, vector));
const seen = (vision: Matrix, colour: Colour) => times(vision, colour.map(linear)).map((it) => Math.min(1, Math.max(0, it)));
const oklab = (light: number[]) => times(TO_OKLAB, times(TO_CONES, light).map(Math.cbrt)) as [number, number, number];

function contrast(one: number[], other: number[]): number {
  const luminances = [one, other].map((light) => dot([0.2126, 0.7152, 0.0722], light) + 0.05);
  return Math.max(...luminances) / Math.min(...luminances);
}

/** Each 5 % up to the limit, and then one load above it. */
const LOADS = Array.from({ length: 22 }, (_, index) => index / 20);

/** `surface` is `--surface` of `styles/theme.css`. */
const THEMES = [
  { theme: 'light', scale: LIGHT, surface: [0xff, 0xff, 0xff] as const },
  { theme: 'dark', scale: DARK, surface: [0x13, 0x1e, 0x25] as const },
];

for (const { theme, scale, surface } of THEMES) {
  for (const [name, vision] of Object.entries(VISIONS)) {
    const page = oklab(seen(vision, surface));
    const looks = LOADS.map((load) => {
      const [lightness, a, b] = oklab(seen(vision, colourOf(scale, load)));
      const brightness = Math.abs(lightness - page[0]);
      return { load, brightness, intensity: Math.hypot(brightness, a - page[1], b - page[2]), chroma: Math.hypot(a, b) };
    });

    test(`more load differs more from the page: ${theme}, ${name}`, () => {
      looks.slice(1).forEach((look, index) => {
        const before = looks[index]!;
        assert.ok(look.brightness > before.brightness + 0.005, `the brightness at ${look.load}`);
        assert.ok(look.intensity > before.intensity + 0.005, `the intensity at ${look.load}`);
      });
    });

    test(`no load between half and the limit is grey: ${theme}, ${name}`, () => {
      for (const { load, chroma } of looks) assert.ok(load < 0.5 || load > 1 || chroma > 0.07, `${chroma} at ${load}`);
    });

    test(`labels keep their contrast: ${theme}, ${name}`, () => {
      // WCAG defines its ratio of 4.5 for normal vision. That ratio is 3 with an allowance for other vision.
      const least = name === 'normal vision' ? 4.5 : 3;
      for (const load of [null, ...Array.from({ length: 102 }, (_, percent) => percent / 100)]) {
        const colour = colourOf(scale, load);
        const ratio = contrast(seen(vision, colour), seen(vision, labelOn(colour)));
        assert.ok(ratio >= least, `${ratio} at ${load}`);
      }
    });
  }
}
