/**
 * Collects the website's content by following the links from the manual's index. Files outside of
 * `docs/` come along, so that the website needs no address of the repository.
 */
import { readFileSync } from 'node:fs'
import { join, posix } from 'node:path'

const ROOT = join(import.meta.dirname, '..')
const INDEX = 'docs/README.md'

/** Returns the files that VitePress reads, by their paths on the website. */
export function collectContent(): ReadonlyMap<string, string | Buffer> {
  const files = new Map<string, string | Buffer>()
  const sources = new Set([INDEX])
  // The loop also visits the files that it adds.
  for (const source of sources) {
    const bytes = readFileSync(join(ROOT, source))
    const follow = (link: string): string => {
      const target = posix.join(posix.dirname(source), link)
      sources.add(target)
      return `/${placeOf(target)}`
    }
    if (source.endsWith('.png')) files.set(placeOf(source), bytes)
    else if (source.endsWith('.md'))
      files.set(placeOf(source), String(bytes).replaceAll(/(?<=\]\()[\w./-]+(?=[#)])/g, follow))
    else
      files.set(
        placeOf(source),
        `# ${source}\n\n~~~${posix.extname(source).slice(1)}\n${bytes}\n~~~\n`,
      )
  }
  return files
}

function placeOf(source: string): string {
  if (source === INDEX) return 'index.md'
  const path = source.startsWith('docs/') ? source.slice('docs/'.length) : `repository/${source}`
  return /\.(?:md|png)$/.test(path) ? path : `${path.replaceAll('.', '-')}.md`
}
