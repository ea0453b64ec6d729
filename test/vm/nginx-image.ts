/**
 * Builds the container images for the tests in virtual machines, from Debian's packages. They
 * contain nginx, busybox and perl, but only the files that these programs need, because an emulated
 * machine unpacks slowly.
 */
import { execFileSync } from 'node:child_process'
import { readFileSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import {
  buildImage,
  busyboxLayer,
  formatDockerArchive,
  type ImageFile,
  imageFile,
  imageFolder,
} from '../../deploy/quickstart/image.ts'
import { bootstrap, getCached } from './images.ts'

const PACKAGES = ['nginx', 'perl-base', 'busybox-static']
const PROGRAMS = ['/usr/sbin/nginx', '/usr/bin/perl']
const LOADER = '/lib/x86_64-linux-gnu/ld-linux-x86-64.so.2'

/**
 * Writes `nginx:1` and `nginx:2` to the archives `nginx-1.tar` and `nginx-2.tar` in `folder`. Each
 * server answers with its version and its container's hostname.
 */
export function writeNginxImages(folder: string): void {
  for (const version of [1, 2]) {
    const settings = newSettingsFile(`return 200 "${version} $hostname"`)
    writeImage(join(folder, `nginx-${version}.tar`), `nginx:${version}`, [settings], {})
  }
}

/** Writes a stand-in for `nginx:alpine`, with the same folder for pages, port and stop signal. */
export function writeOfficialNginxImage(path: string): void {
  const pages = 'usr/share/nginx/html'
  const files = [
    newSettingsFile(`root /${pages}`),
    imageFile(`${pages}/index.html`, 'Welcome to nginx!\n'),
  ]
  writeImage(path, 'nginx:alpine', files, { ExposedPorts: { '80/tcp': {} }, StopSignal: 'SIGQUIT' })
}

function writeImage(path: string, name: string, files: readonly ImageFile[], config: object): void {
  const root = getCached('nginx', PACKAGES, (into) =>
    bootstrap('bookworm', into, ['--variant=extract', `--include=${PACKAGES.join()}`]),
  )
  const base = [
    ...busyboxLayer(join(root, 'bin/busybox')),
    ...listProgramFiles(root, PROGRAMS),
    imageFolder('var/lib/nginx'),
  ]
  const image = buildImage({
    name,
    layers: [base, files],
    config: { Cmd: ['nginx', '-e', 'stderr'], Env: ['PATH=/usr/sbin:/usr/bin:/bin'], ...config },
  })
  writeFileSync(path, formatDockerArchive(image))
}

/** Returns programs of the system in `root` with their libraries. */
export function listProgramFiles(
  root: string,
  programs: readonly string[],
  loader: string = LOADER,
): readonly ImageFile[] {
  const inRoot = (...argv: readonly string[]): string =>
    execFileSync('chroot', [root, ...argv], { encoding: 'utf8' })
  const libraries = programs.flatMap((program) =>
    [...inRoot(loader, '--list', program).matchAll(/(\/\S+) (?:=>|\()/g)].map(([, path]) => path),
  )
  return [...new Set([...programs, ...libraries])].map((path = '') => {
    // The root can have absolute links, so the paths are resolved inside of it.
    const real = inRoot('/bin/busybox', 'realpath', path).trim()
    return imageFile(path.slice(1), readFileSync(join(root, real)), 0o755)
  })
}

export function newSettingsFile(answer: string, user = 'web www'): ImageFile {
  const text = `daemon off;
user ${user};
pid /tmp/nginx.pid;
events {}
http {
  access_log /dev/stdout;
  server {
    listen 80;
    ${answer};
  }
}
`
  return imageFile('etc/nginx/nginx.conf', text)
}
