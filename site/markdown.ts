/** Writes the pieces of Markdown that generated pages consist of. */

/** The texts of pages, by their paths. */
export type Pages = ReadonlyMap<string, string>
export type Row = readonly string[]

/** Returns a heading's anchor by GitHub's rules, so that links work there and on the website. */
export function formatAnchor(heading: string): string {
  return heading
    .toLowerCase()
    .replaceAll(/[^\w -]/g, '')
    .replaceAll(' ', '-')
}

export function formatCode(text: string): string {
  return `\`${text}\``
}

/** Escapes what Markdown would interpret in plain text. Code in backticks stays as it is. */
export function formatText(text: string): string {
  return text.replaceAll(/`[^`]*`|[\\<*[~]/g, (found) => (found.length > 1 ? found : `\\${found}`))
}

/** Returns a table without its empty columns, or nothing if there are no rows. */
export function formatTable(head: Row, rows: readonly Row[]): string {
  if (rows.length === 0) return ''
  const used = [...head.keys()].filter((column) => rows.some((row) => row[column]))
  return [head, head.map(() => '---'), ...rows]
    .map((row) => used.map((column) => row[column]?.replaceAll('|', '\\|').replaceAll('\n', ' ')))
    .map((cells) => `| ${cells.join(' | ')} |`)
    .join('\n')
}

/** Returns a page of the reference. Empty blocks are left out. */
export function formatPage(title: string, blocks: readonly string[]): string {
  const notice = '[//]: # "npm run docs:reference writes this page. Do not edit it."'
  return `${[notice, `# ${title}`, ...blocks.filter((block) => block !== '')].join('\n\n')}\n`
}
