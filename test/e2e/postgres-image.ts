/**
 * Builds an image from the host's PostgreSQL package. It stands in for the official image: it has
 * the same volume, variables and stop signal, and creates a database if it finds none.
 */
import { readdirSync, readFileSync, statSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import {
  buildImage,
  busyboxLayer,
  formatDockerArchive,
  type ImageDescription,
  type ImageFile,
  imageFile,
  listLibraries,
} from '../../deploy/quickstart/image.ts'

export const POSTGRES_IMAGE = 'postgres:17'
export const POSTGRES_DATA = '/var/lib/postgresql/data'

const PROGRAMS = ['postgres', 'initdb', 'psql', 'pg_isready', 'pg_dump', 'pg_dumpall']
const MODULES = ['plpgsql', 'amcheck', 'dict_snowball']
const ENTRYPOINT = `#!/bin/sh
set -e
mkdir -p "$PGDATA"
chown postgres:postgres "$PGDATA"
chmod 700 "$PGDATA"
if [ ! -s "$PGDATA/PG_VERSION" ]; then
  if [ -n "$POSTGRES_PASSWORD_FILE" ]; then cat "$POSTGRES_PASSWORD_FILE"; else echo "$POSTGRES_PASSWORD"; fi >/tmp/password
  if [ -n "$POSTGRES_INITDB_WALDIR" ]; then
    chown postgres:postgres "$POSTGRES_INITDB_WALDIR"
    WAL="--waldir $POSTGRES_INITDB_WALDIR"
  fi
  su postgres -c "$BIN/initdb --data-checksums --pwfile /tmp/password $WAL"
  echo 'host all all all md5' >>"$PGDATA/pg_hba.conf"
  sync "$PGDATA/pg_hba.conf"
fi
exec su postgres -c "exec $BIN/postgres -h '*' -k /var/run/postgresql"
`

/** Returns the path of a PostgreSQL program on this machine. */
export function postgresProgram(name: string): string {
  return join('/usr/lib/postgresql', findVersion(), 'bin', name)
}

/** Writes the image to an archive that `image load` reads. It can have further programs of this host. */
export function writePostgresImage(path: string, programs: readonly string[] = []): void {
  const read = (own: readonly string[]): readonly ImageFile[] =>
    [...new Set([...own, ...programs].flatMap((file) => [file, ...listLibraries(file)]))].map(
      (file) => imageFile(file.slice(1), readFileSync(file), 0o755),
    )
  writeFileSync(path, formatDockerArchive(buildImage(describePostgresImage('/', read))))
}

/** Takes PostgreSQL from the system in `root`. `read` returns programs with their libraries. */
export function describePostgresImage(
  root: string,
  read: (programs: readonly string[]) => readonly ImageFile[],
): ImageDescription {
  const version = findVersion(root)
  const bin = `/usr/lib/postgresql/${version}/bin`
  const code = [
    ...PROGRAMS.map((name) => join(bin, name)),
    ...MODULES.map((name) => `/usr/lib/postgresql/${version}/lib/${name}.so`),
  ]
  const share = `usr/share/postgresql/${version}`
  const data = readdirSync(join(root, share), { recursive: true, encoding: 'utf8' })
    .map((name) => join(share, name))
    .filter(
      (file) =>
        !file.includes('/man/') && statSync(join(root, file), { throwIfNoEntry: false })?.isFile(),
    )
  return {
    name: POSTGRES_IMAGE,
    layers: [
      busyboxLayer(join(root, 'bin/busybox')),
      [
        ...read(code),
        ...[...data, 'usr/share/zoneinfo/UTC'].map((file) =>
          imageFile(file, readFileSync(join(root, file))),
        ),
        imageFile('etc/passwd', 'root:x:0:0::/root:/bin/sh\npostgres:x:999:999::/tmp:/bin/sh\n'),
        imageFile('etc/group', 'root:x:0:\npostgres:x:999:\n'),
        imageFile('entrypoint', ENTRYPOINT, 0o755),
        ownFolder('/var/run/postgresql'),
        ownFolder(POSTGRES_DATA),
      ],
    ],
    config: {
      Cmd: ['/entrypoint'],
      Env: [`PATH=${bin}:/bin:/usr/bin`, `BIN=${bin}`, `PGDATA=${POSTGRES_DATA}`],
      StopSignal: 'SIGINT',
      Volumes: { [POSTGRES_DATA]: {} },
    },
  }
}

function findVersion(root = '/'): string {
  return String(Math.max(...readdirSync(join(root, 'usr/lib/postgresql')).map(Number)))
}

function ownFolder(path: string): ImageFile {
  return { path: path.slice(1), kind: 'folder', mode: 0o700, uid: 999, gid: 999, content: '' }
}
