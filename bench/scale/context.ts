/**
 * The `scale` benchmark's case of a large build context. The files are small, and each folder has a
 * hundred of them. A step of the build counts the files that have arrived in the image.
 */
import { mkdirSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { IMAGE, mustTsswarm } from '../../deploy/quickstart/cluster.ts'
import type { Case, Trial } from './trial.ts'

const FOLDER_FILES = 100

export const context: Case = { size: 100_000, unit: 'files', run }

async function run({ state, host, size, step }: Trial): Promise<void> {
  const root = join(state.place.folder, 'context')
  for (let at = 0; at < size; at++) {
    const folder = join(root, 'src', String(Math.floor(at / FOLDER_FILES)))
    if (at % FOLDER_FILES === 0) mkdirSync(folder, { recursive: true })
    writeFileSync(join(folder, `${at}.js`), `export const number = ${at}\n`)
  }
  writeFileSync(
    join(root, 'Dockerfile'),
    `FROM ${IMAGE}\nCOPY src /src\nRUN test $(busybox find /src -type f | busybox wc -l) = ${size}\n`,
  )
  const build = (): Promise<string> => mustTsswarm(host, 'build', '--tag', 'app', root)

  await step('build', build)
  await step('build from the cache', build)
}
