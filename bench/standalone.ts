/**
 * Measures `docker run` and `docker build` on a host without a swarm, and compares tsswarm with a
 * Docker Engine. The same docker CLI calls the two daemons alternately, so that both run under the
 * same load. The builds use the classic builder. The benchmark needs root on Linux and Debian's
 * package `docker.io`. Options: `--runs N --builds N`.
 */
import { execFile } from 'node:child_process'
import { mkdirSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { parseArgs, promisify } from 'node:util'
import {
  newState,
  type QuickstartLocation,
  removeAll,
  startDaemon,
  usesContainers,
} from '../deploy/quickstart/cluster.ts'
import { defined } from '../lib/assert.ts'
import { Engines, newImageArchive } from '../test/docker/engines.ts'
import { newBenchFolder } from './cluster/loopback.ts'
import { type Figure, medianOf, printFigures } from './report.ts'

/** The image contains only busybox. */
const IMAGE = 'web:1'
const DOCKERFILE = `FROM ${IMAGE}
ENV MODE=production
WORKDIR /app
COPY package.json .
RUN cp package.json lock.json
COPY src src
RUN cat src/* > bundle
RUN chmod 755 bundle
EXPOSE 80
CMD ["sh", "bundle"]
`
const SOURCE_FILES = 50

type Sockets = { readonly own: string; readonly engine: string }

export async function run(args: readonly string[]): Promise<void> {
  const { values } = parseArgs({
    args: [...args],
    options: { runs: { type: 'string', default: '20' }, builds: { type: 'string', default: '5' } },
  })
  if (!usesContainers) throw new Error('containers need root on Linux')
  const place: QuickstartLocation = {
    folder: newBenchFolder('standalone'),
    net: { prefix: 'tsbd', number: 91 },
  }
  const engines = await Engines.open()
  try {
    const state = newState(place, { hosts: 1, managers: 1 })
    const host = defined(state.hosts[0], 'the state has one host')
    await startDaemon(state, host)
    const archive = join(place.folder, 'image.tar')
    writeFileSync(archive, newImageArchive())
    await timeDocker(host.socket, ['load', '--input', archive])
    const sockets = { own: host.socket, engine: engines.socket }
    const build = ['build', '--tag', 'app', writeContext(join(place.folder, 'context'))]
    const [runs, builds] = [Number(values.runs), Number(values.builds)]
    printFigures('tsswarm, with a Docker Engine as the reference', [
      await compare('docker run --rm', sockets, runs, ['run', '--rm', IMAGE, 'true']),
      await compare('a build of ten steps', sockets, builds, [...build, '--no-cache']),
      await compare('the same build from the cache', sockets, builds, build),
    ])
  } finally {
    await engines.close()
    removeAll(place)
  }
}

function writeContext(folder: string): string {
  mkdirSync(join(folder, 'src'), { recursive: true })
  writeFileSync(join(folder, 'Dockerfile'), DOCKERFILE)
  writeFileSync(join(folder, 'package.json'), '{}')
  for (let at = 0; at < SOURCE_FILES; at++)
    writeFileSync(join(folder, 'src', `${at}.sh`), `echo ${at}\n`.repeat(500))
  return folder
}

/**
 * Times a docker command against tsswarm and the Docker Engine alternately. The first round is only
 * a warm-up.
 */
async function compare(
  name: string,
  { own, engine }: Sockets,
  rounds: number,
  args: readonly string[],
): Promise<Figure> {
  const [samples, references]: [number[], number[]] = [[], []]
  for (let round = 0; round <= rounds; round++) {
    samples.push(await timeDocker(own, args))
    references.push(await timeDocker(engine, args))
  }
  return { name, unit: 'ms', samples: samples.slice(1), reference: medianOf(references.slice(1)) }
}

/** Returns how many milliseconds the docker command takes. */
async function timeDocker(socket: string, args: readonly string[]): Promise<number> {
  const env = { ...process.env, DOCKER_HOST: `unix://${socket}`, DOCKER_BUILDKIT: '0' }
  const startMs = performance.now()
  await promisify(execFile)('docker', args, { env })
  return performance.now() - startMs
}
