/**
 * Builds the images of the generated services, which all run `probe.sh`. `plain` has few settings.
 * `strict` has a user, a working folder, a stop signal and a `VOLUME`. Each has two versions.
 */
import { readFileSync } from 'node:fs'
import { join } from 'node:path'
import {
  type BuiltImage,
  buildImage,
  busyboxLayer,
  imageFile,
  imageFolder,
} from '../../deploy/quickstart/image.ts'

export const PROBE: string = readFileSync(join(import.meta.dirname, 'probe.sh'), 'utf8')
/** The `VOLUME` of the image `strict`. */
export const IMAGE_VOLUME = '/state'
/** Every user may write to this folder, and nothing is mounted there. */
export const SCRATCH = '/scratch'

const STRICT = {
  User: 'web',
  WorkingDir: '/tmp',
  StopSignal: 'SIGQUIT',
  Volumes: { [IMAGE_VOLUME]: {} },
}

export function buildImages(): readonly BuiltImage[] {
  const base = [...busyboxLayer(), imageFile('bin/probe', PROBE, 0o755)]
  return [1, 2].flatMap((version) => {
    const seeded = ['data', 'cache', IMAGE_VOLUME.slice(1)].flatMap((path) =>
      [imageFolder(path, 0o775), imageFile(`${path}/seed`, `image ${version}\n`)].map((file) => ({
        ...file,
        uid: 33,
        gid: 34,
      })),
    )
    const layers = [base, [...seeded, imageFolder(SCRATCH.slice(1), 0o1777)]]
    const config = {
      Entrypoint: ['/bin/probe'],
      Cmd: ['from', 'image'],
      Env: ['PATH=/bin', `VERSION=${version}`, 'MODE=image'],
    }
    return [
      buildImage({ name: `plain:${version}`, layers, config }),
      buildImage({ name: `strict:${version}`, layers, config: { ...config, ...STRICT } }),
    ]
  })
}
