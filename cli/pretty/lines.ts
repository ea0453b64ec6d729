/**
 * The format of `inspect --pretty`: one field per line, with aligned values and indented sections.
 * Fields without a value are omitted.
 */

/**
 * A field with its value, or a heading with nested fields. If the name is empty, only the value is
 * shown.
 */
export type Line = readonly [string, string | readonly Line[]]

export function formatLines(lines: readonly Line[], indent = ''): string {
  const width = Math.max(
    0,
    ...lines.map(([name, value]) => (typeof value === 'string' && value !== '' ? name.length : 0)),
  )
  return lines
    .map(([name, value]) => {
      if (typeof value !== 'string') {
        const below = formatLines(value, `${indent} `)
        return below === '' ? '' : `${indent}${name}:\n${below}`
      }
      if (value === '' || name === '') return value === '' ? '' : indent + value
      return `${indent}${`${name}:`.padEnd(width + 2)}${value}`
    })
    .filter((text) => text !== '')
    .join('\n')
}

/** Returns the labels as a section of `key=value` lines. */
export function labelLines(labels: ReadonlyMap<string, string>): readonly Line[] {
  return [...labels]
    .sort(([a], [b]) => (a < b ? -1 : 1))
    .map(([key, value]) => [key, value || '""'])
}
