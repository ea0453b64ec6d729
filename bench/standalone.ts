/**
 * Measures `docker run` and `docker build` on a host without a swarm, and compares tsswarm with a
 * Docker Engine. The same docker CLI calls the two daemons alternately, so that both run under the
 * same load. The benchmark needs root on Linux and Debian's package `docker.io`.
 *
 * The arguments choose among the cases `run`, `build`, `cached` and `large`. Options: `--runs N
 * --builds N`.
 */
import { execFileSync } from 'node:child_process'
import { mkdirSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { parseArgs } from 'node:util'
import { alternate, IMAGE, timeDocker, withDockerPeer } from './cluster/docker-peer.ts'
import { type Figure, printFigures } from './report.ts'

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

/** Random data is the worst case for a builder that compresses, and costs no other one more. */
const LARGE_DOCKERFILE = `FROM ${IMAGE}
RUN busybox dd if=/dev/urandom of=/noise bs=1000000 count=500
`
const CASES = ['run', 'build', 'cached', 'large']

export async function run(args: readonly string[]): Promise<void> {
  const { values, positionals } = parseArgs({
    args: [...args],
    options: { runs: { type: 'string', default: '20' }, builds: { type: 'string', default: '5' } },
    allowPositionals: true,
  })
  if (!positionals.every((name) => CASES.includes(name)))
    throw new Error(`the cases are ${CASES.join(', ')}`)
  const [runs, builds] = [Number(values.runs), Number(values.builds)]
  await withDockerPeer('standalone', async (sockets, folder) => {
    const context = writeContext(join(folder, 'context'))
    const build = ['build', '--tag', 'app', context]
    const large = join(context, 'Dockerfile.large')
    writeFileSync(large, LARGE_DOCKERFILE)
    const figures: Figure[] = []
    const compare = async (
      [key = '', name = '']: readonly string[],
      rounds: number,
      time: (socket: string) => Promise<number>,
    ): Promise<void> => {
      if (positionals.length === 0 || positionals.includes(key))
        figures.push({ name, ...(await alternate(sockets, rounds, time)) })
    }
    const docker =
      (...words: readonly string[]) =>
      (socket: string) =>
        timeDocker(socket, words)
    await compare(['run', 'docker run --rm'], runs, docker('run', '--rm', IMAGE, 'true'))
    await compare(['build', 'a build of ten steps'], builds, docker(...build, '--no-cache'))
    await compare(['cached', 'the same build from the cache'], runs, docker(...build))
    await compare(['large', 'a step that writes 500 MB'], builds, async (socket) => {
      const tookMs = await timeDocker(socket, [
        'build',
        '--no-cache',
        '--tag=large',
        `--file=${large}`,
        context,
      ])
      await timeDocker(socket, ['rmi', 'large'])
      // The writes of one side must not slow down the other.
      execFileSync('sync')
      return tookMs
    })
    printFigures('tsswarm, with a Docker Engine as the reference', figures)
  })
}

function writeContext(folder: string): string {
  mkdirSync(join(folder, 'src'), { recursive: true })
  writeFileSync(join(folder, 'Dockerfile'), DOCKERFILE)
  writeFileSync(join(folder, 'package.json'), '{}')
  for (let at = 0; at < SOURCE_FILES; at++)
    writeFileSync(join(folder, 'src', `${at}.sh`), `echo ${at}\n`.repeat(500))
  return folder
}
