/**
 * Formats benchmark results as an aligned table. The table shows the minimum, median and maximum of
 * the samples, and the ratio to a reference value if there is one. This file also has the timing
 * functions.
 */

export type Figure = {
  readonly name: string
  readonly unit: string
  readonly samples: readonly number[]
  /** A baseline to compare the result with, in the same unit. Lower results are better. */
  readonly reference?: number | undefined
}

/**
 * Returns the median of a non-empty list. For an even number of samples, this is the mean of the
 * middle two.
 */
export function medianOf(samples: readonly number[]): number {
  const sorted = [...samples].sort((a, b) => a - b)
  const half = sorted.length >> 1
  const upper = sorted[half] ?? Number.NaN
  return sorted.length % 2 === 1 ? upper : ((sorted[half - 1] ?? Number.NaN) + upper) / 2
}

export function formatFigures(title: string, figures: readonly Figure[]): string {
  const head = ['', 'min', 'median', 'max', 'unit', 'reference', 'ratio']
  return formatTable(title, [head, ...figures.map(cells)], [0, 4])
}

/** Aligns the cells to the right, except for those in the columns that `texts` lists. */
export function formatTable(
  title: string,
  rows: readonly (readonly string[])[],
  texts: readonly number[],
): string {
  const widths = rows[0]?.map((_, i) => Math.max(...rows.map((row) => row[i]?.length ?? 0))) ?? []
  const lines = rows.map((row) =>
    row
      .map((cell, i) =>
        texts.includes(i) ? cell.padEnd(widths[i] ?? 0) : cell.padStart(widths[i] ?? 0),
      )
      .join('  ')
      .trimEnd(),
  )
  return `${title}\n${lines.join('\n')}\n`
}

export function printFigures(title: string, figures: readonly Figure[]): void {
  process.stdout.write(`${formatFigures(title, figures)}\n`)
}

/** Returns how many milliseconds one run of `work` takes. */
export function elapsedMs(work: () => void): number {
  const start = performance.now()
  work()
  return performance.now() - start
}

/**
 * Returns the CPU time that this thread spends on `work`, in milliseconds. Unlike elapsed time, it
 * is barely affected by other programs on this machine.
 */
export function cpuMs(work: () => void): number {
  const start = process.threadCpuUsage()
  work()
  const { user, system } = process.threadCpuUsage(start)
  return (user + system) / 1000
}

function cells(figure: Figure): string[] {
  const median = medianOf(figure.samples)
  const { reference } = figure
  return [
    figure.name,
    formatNumber(Math.min(...figure.samples)),
    formatNumber(median),
    formatNumber(Math.max(...figure.samples)),
    figure.unit,
    reference === undefined ? '' : formatNumber(reference),
    reference === undefined ? '' : `${formatNumber(reference / median)}×`,
  ]
}

/** Formats a number with three significant digits. */
export function formatNumber(value: number): string {
  if (!Number.isFinite(value)) return '–'
  if (Math.abs(value) >= 100) return value.toFixed(0)
  if (Math.abs(value) >= 10) return value.toFixed(1)
  return value.toFixed(value < 0.1 ? 3 : 2)
}
