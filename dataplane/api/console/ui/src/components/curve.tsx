/** A small curve of the last minutes. */

export function CurveLine({ values, width = 72, height = 18 }: { values: number[]; width?: number; height?: number }) {
  const highest = Math.max(...values, 1e-9);
  const points = values.map((value, index) => {
    const x = (index / Math.max(1, values.length - 1)) * width;
    return `${x.toFixed(1)} ${(height - (value / highest) * (height - 1.5)).toFixed(1)}`;
  });
  const line = `M${points.join('L')}`;
  return (
    <svg
      class="curve"
      width={width}
      height={height}
      viewBox={`0 0 ${width} ${height}`}
      preserveAspectRatio="none"
      aria-hidden="true"
    >
      <path class="area" d={`${line}L${width} ${height}L0 ${height}Z`} />
      <path class="line" d={line} />
    </svg>
  );
}
