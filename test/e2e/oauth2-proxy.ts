/**
 * Builds an image of oauth2-proxy that stands in for the official one. Debian lacks the program, so
 * micromamba installs it from conda-forge into `.cache`.
 */
import { execFileSync } from 'node:child_process'
import { existsSync, readFileSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import {
  buildImage,
  formatDockerArchive,
  imageFile,
  listLibraries,
} from '../../deploy/quickstart/image.ts'
import { ROOT } from '../tools.ts'

/** conda-forge lags behind the guide's version. */
const VERSION = '7.15.1'
const HOME = join(ROOT, '.cache', `oauth2-proxy-${VERSION}`)
const PROGRAM = join(HOME, 'bin', 'oauth2-proxy')

/** Returns the name of the image in docs/logins.md. */
export function readGuideImage(): string {
  const guide = readFileSync(join(ROOT, 'docs', 'logins.md'), 'utf8')
  return /image: (quay\.io\/oauth2-proxy\S+)/.exec(guide)?.[1] ?? ''
}

/** Writes the image, under the guide's name, to an archive that `image load` reads. */
export function writeOauth2ProxyImage(path: string): void {
  const args = ['create', '-q', '-y', '-p', HOME, '-c', 'conda-forge', `oauth2-proxy==${VERSION}`]
  if (!existsSync(PROGRAM)) execFileSync('micromamba', args, { stdio: 'inherit' })
  // The program needs no library, but the loader that comes with those of any other.
  const loader = listLibraries('/bin/sh').map((file) =>
    imageFile(file.slice(1), readFileSync(file), 0o755),
  )
  const image = buildImage({
    name: readGuideImage(),
    layers: [[...loader, imageFile('oauth2-proxy', readFileSync(PROGRAM), 0o755)]],
    config: { Entrypoint: ['/oauth2-proxy'], User: '65532' },
  })
  writeFileSync(path, formatDockerArchive(image))
}
