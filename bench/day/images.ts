/** Installs what `bench/day.ts` needs, and builds the shop's images from this machine's programs. */
import { execFileSync } from 'node:child_process'
import { existsSync, readdirSync, readFileSync, statSync, writeFileSync } from 'node:fs'
import { basename, join } from 'node:path'
import {
  buildImage,
  busyboxLayer,
  formatDockerArchive,
  type ImageFile,
  imageFile,
  listLibraries,
} from '../../deploy/quickstart/image.ts'
import { writePostgresImage } from '../../test/e2e/postgres-image.ts'
import { ROOT } from '../../test/tools.ts'

export const SHOP: string = join(import.meta.dirname, 'shop')

const PACKAGES = [
  ...['containerd:containerd', 'runc:runc', 'nft:nftables', 'ip:iproute2', 'conntrack:conntrack'],
  ...['journalctl:systemd', 'ssh:openssh-client', 'sshd:openssh-server', 'sudo:sudo', 'git:git'],
  ...['rsync:rsync', 'restic:restic', 'btrfs:btrfs-progs', 'busybox:busybox-static'],
  ...['haproxy:haproxy', 'pebble:pebble', 'curl:curl'],
  ...[
    'pg_ctlcluster:postgresql',
    'redis-server:redis-server',
    'qemu-storage-daemon:qemu-system-common',
  ],
]

export function installPackages(): void {
  execFileSync(join(ROOT, 'deploy', 'packages.sh'), PACKAGES, { stdio: 'inherit' })
  if (!existsSync(join(SHOP, 'node_modules', '.package-lock.json')))
    execFileSync('npm', ['ci', '--ignore-scripts', '--omit=optional', '--no-audit'], { cwd: SHOP })
}

/** Writes one `.tar` file for each image. */
export function writeImages(folder: string): void {
  const write = (name: string, files: readonly ImageFile[], Cmd: readonly string[]): void => {
    const image = buildImage({
      name,
      layers: [busyboxLayer(), files],
      config: { Cmd, Env: ['PATH=/bin'] },
    })
    writeFileSync(join(folder, `${name}.tar`), formatDockerArchive(image))
  }
  const sources = readdirSync(SHOP, { recursive: true, encoding: 'utf8' })
    .filter((name) => /\.(?:[cm]?js|json)$/.test(name) && statSync(join(SHOP, name)).isFile())
    .map((name) => imageFile(`shop/${name}`, readFileSync(join(SHOP, name))))
  write('shop:1', [...copyPrograms(process.execPath), ...sources], ['node', '/shop/server.js'])
  write('redis:7', copyPrograms('/usr/bin/redis-server', '/usr/bin/redis-cli'), ['redis-server'])
  writePostgresImage(join(folder, 'postgres.tar'))
}

function copyPrograms(...paths: readonly string[]): readonly ImageFile[] {
  const libraries = [...new Set(paths.flatMap(listLibraries))]
  return [
    ...paths.map((path) => imageFile(`bin/${basename(path)}`, readFileSync(path), 0o755)),
    ...libraries.map((path) => imageFile(path.slice(1), readFileSync(path), 0o755)),
  ]
}
