/**
 * The benchmark runner: `npm run bench -- NAME [arguments]` runs `bench/NAME.ts` or
 * `bench/NAME/run.ts`. That file exports `run(args)` and prints its results with `report.ts`. The
 * pages in `docs/` explain the results.
 */
import { globSync } from 'node:fs'
import { pathToFileURL } from 'node:url'

const OWN = new Set(['main', 'report'])

const files = new Map(
  globSync(['*.ts', '*/run.ts'], { cwd: import.meta.dirname })
    .filter((file) => !file.endsWith('.test.ts'))
    .map((file) => [file.replace(/(?:\/run)?\.ts$/, ''), file]),
)
const names = [...files.keys()].filter((name) => !OWN.has(name)).sort()

const [name, ...args] = process.argv.slice(2)
if (name === undefined || !names.includes(name)) {
  process.stderr.write(
    `usage: npm run bench -- NAME [arguments]\nNAME is one of: ${names.join(', ')}\n`,
  )
  process.exitCode = 2
} else {
  const bench: { run?: (args: readonly string[]) => unknown } = await import(
    pathToFileURL(`${import.meta.dirname}/${files.get(name)}`).href
  )
  if (bench.run === undefined) throw new Error(`bench/${files.get(name)} exports no run()`)
  await bench.run(args)
}
