/** Five Compose files in the style of popular software, with images from this machine's programs. */
import { readFileSync, writeFileSync } from 'node:fs'
import { basename } from 'node:path'
import {
  buildImage,
  busyboxLayer,
  formatOciArchive,
  imageFile,
  listLibraries,
} from '../../deploy/quickstart/image.ts'

export type PopularStack = {
  /** Has one service, `app`. */
  readonly file: string
  /** These shell commands store the word `tea` in a task, and print it. */
  readonly write: string
  readonly read: string
}

/** As in the official image, a first run creates the files. They survive no crash before its end. */
const MARIADB = `set -- mariadbd --user=root --skip-grant-tables --datadir=/var/lib/mysql --socket=/socket --innodb-log-file-size=8M
[ -e /var/lib/mysql/ibdata1 ] || "$@" --bootstrap </dev/null
exec "$@"`
const IDLE = 'command: [sleep, 1d], stop_signal: SIGKILL'

export const POPULAR_STACKS = {
  mariadb: {
    file: `services: { app: { image: 'mariadb:10', volumes: ['data:/var/lib/mysql'] } }
volumes: { data: {} }`,
    write: `mariadb -h 127.0.0.1 -e "create database if not exists d; create table d.t as select 'tea' as item"`,
    read: 'mariadb -h 127.0.0.1 -Ne "select item from d.t"',
  },
  sqlite: {
    file: `services: { app: { image: 'wiki:1', ${IDLE}, volumes: ['data:/data'] } }
volumes: { data: {} }`,
    write: `sqlite3 /data/db "pragma synchronous=extra; create table t as select 'tea' as item"`,
    read: 'sqlite3 /data/db "select item from t"',
  },
  uploads: {
    file: `services: { app: { image: 'wiki:1', ${IDLE}, volumes: ['data:/uploads'], deploy: { replicas: 2 } } }
volumes: { data: {} }`,
    write: 'echo tea >/uploads/file; sync /uploads/file /uploads',
    read: 'cat /uploads/file',
  },
  cache: {
    file: "services: { app: { image: 'redis:7', tmpfs: [/data] } }",
    write: 'redis-cli set item tea',
    read: 'redis-cli get item',
  },
  worker: {
    file: `services:
  app: { image: 'wiki:1', ${IDLE}, volumes: ['/var/lib:/spool'], deploy: { placement: { constraints: [node.hostname==b] } } }`,
    write: 'echo tea >/spool/job; sync /spool/job',
    read: 'cat /spool/job',
  },
} as const satisfies Readonly<Record<string, PopularStack>>

/** Writes all images to one archive. */
export function writePopularImages(path: string): void {
  const build = (name: string, programs: readonly string[], config: object) =>
    buildImage({
      name,
      layers: [
        busyboxLayer(),
        [
          ...programs.map((each) => imageFile(`bin/${basename(each)}`, readFileSync(each), 0o755)),
          ...[...new Set(programs.flatMap(listLibraries))].map((each) =>
            imageFile(each.slice(1), readFileSync(each), 0o755),
          ),
          imageFile('etc/passwd', 'root:x:0:0::/root:/bin/sh\n'),
        ],
      ],
      config: { Env: ['PATH=/bin'], ...config },
    })
  const images = [
    build('mariadb:10', ['/usr/sbin/mariadbd', '/usr/bin/mariadb'], {
      Cmd: ['sh', '-ec', MARIADB],
      Volumes: { '/var/lib/mysql': {} },
    }),
    build('redis:7', ['/usr/bin/redis-server', '/usr/bin/redis-cli'], {
      Cmd: ['redis-server', '--dir', '/data'],
      Volumes: { '/data': {} },
    }),
    build('wiki:1', ['/usr/bin/sqlite3'], {}),
  ]
  writeFileSync(path, formatOciArchive(images))
}
