/**
 * Reads the known differences between tsswarm and Docker Engine from the tables in
 * docs/docker-differences.md. The columns hold the Engine's output, tsswarm's output and the reason. In a
 * cell, each pair of backticks holds one line.
 */
import { readFileSync } from 'node:fs'
import { join } from 'node:path'
import type { Difference } from './transcript.ts'

const PAGE = join(import.meta.dirname, '..', '..', 'docs', 'docker-differences.md')

export function listDifferences(heading: string): readonly Difference[] {
  const sections = readFileSync(PAGE, 'utf8').split('\n## ')
  const section = sections.find((text) => text.startsWith(`${heading}\n`)) ?? ''
  const rows = section.matchAll(/^\| (`.+?) \| (nothing|`.+?) \| .+ \|$/gm)
  return [...rows].flatMap(([, engines = '', tsswarm = '']) =>
    listTexts(engines).map((engine) => ({ engine, tsswarm: listTexts(tsswarm) })),
  )
}

function listTexts(cell: string): readonly string[] {
  return [...cell.matchAll(/`([^`]+)`/g)].map(([, text = '']) => text)
}
