/** Builds a stand-in for the official image of PostgreSQL 18 from conda-forge's build, with that image's folders. */
import { execFileSync } from 'node:child_process'
import { existsSync, readdirSync, readFileSync, statSync, writeFileSync } from 'node:fs'
import { join, normalize } from 'node:path'
import {
  buildImage,
  formatDockerArchive,
  imageFile,
  listLibraries,
} from '../../deploy/quickstart/image.ts'
import { describePostgresImage } from './postgres-image.ts'

const VERSION = '18.1'
const HOME = join(import.meta.dirname, '../../.cache', `postgresql-${VERSION}`)
const PROGRAMS = ['postgres', 'initdb', 'psql', 'pg_isready'].map((name) => join(HOME, 'bin', name))
const MODULES = ['plpgsql', 'dict_snowball'].map((name) => join(HOME, 'lib', `${name}.so`))
const VOLUME = '/var/lib/postgresql'

export function writeNextPostgresImage(path: string): void {
  if (!existsSync(HOME))
    execFileSync('micromamba', [
      'create',
      '-q',
      '-y',
      '-p',
      HOME,
      '-c',
      'conda-forge',
      `postgresql==${VERSION}`,
    ])
  const code = [...PROGRAMS, ...MODULES].flatMap((file) => [file, ...listLibraries(file)])
  const data = readdirSync(join(HOME, 'share'), { recursive: true, encoding: 'utf8' })
    .filter((name) =>
      /^(?:[^/]+|(?:extension|tsearch_data|timezonesets)\/.*|zoneinfo\/UTC)$/.test(name),
    )
    .map((name) => join(HOME, 'share', name))
    .filter((file) => statSync(file, { throwIfNoEntry: false })?.isFile())
  const files = [...new Set([...code, ...data].map(normalize))].map((file) =>
    imageFile(file.slice(1), readFileSync(file), 0o755),
  )
  const { layers } = describePostgresImage('/', () => files)
  const bin = join(HOME, 'bin')
  const config = {
    Cmd: ['/entrypoint'],
    Env: [
      `PATH=${bin}:/bin:/usr/bin`,
      `BIN=${bin}`,
      'PGHOST=/var/run/postgresql',
      `PGDATA=${VOLUME}/18/docker`,
    ],
    StopSignal: 'SIGINT',
    Volumes: { [VOLUME]: {} },
  }
  writeFileSync(path, formatDockerArchive(buildImage({ name: 'postgres:18', layers, config })))
}
