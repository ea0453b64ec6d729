/**
 * Reads and writes the values of flags such as `--mount` and `--route`: fields separated by commas,
 * with double quotes around any field that contains a comma or a quote.
 */

/** Returns the fields without the spaces around them, or undefined if the quotes are wrong. */
export function findFields(text: string): readonly string[] | undefined {
  const fields: string[] = []
  const field = /(?:\s*"((?:[^"]|"")*)"\s*|([^,"]*))(,|$)/y
  for (let isMore = true; isMore;) {
    const match = field.exec(text)
    if (match === null) return undefined
    fields.push((match[1]?.replaceAll('""', '"') ?? match[2] ?? '').trim())
    isMore = match[3] === ','
  }
  return fields
}

export function formatFields(fields: readonly string[]): string {
  return fields
    .map((field) => (/[",]/.test(field) ? `"${field.replaceAll('"', '""')}"` : field))
    .join(',')
}
