/** A fake swarm with production settings, for tests of what the commands say about stacks. */
import { onTestFinished } from 'vitest'
import { CLUSTER_VERSION } from '../manager/model/cluster-version.ts'
import { emptyVolumeSupport } from '../proto/gen/objects.ts'
import { emptyProduction } from '../proto/gen/production.ts'
import { cluster, node } from './build.ts'
import { type CliOptions, type CliResult, runCli } from './cli-world.ts'
import { StackSwarm } from './stack-swarm.ts'

type Options = {
  readonly roomBytes?: number
  readonly hostMemoryBytes?: number
}

export async function startProduction(options: Options = {}): Promise<StackSwarm> {
  const { roomBytes, hostMemoryBytes = 0 } = options
  const swarm = await StackSwarm.start()
  onTestFinished(() => swarm.close())
  for (const known of swarm.view().nodes.list()) {
    const support = known.description?.volumeSupport ?? emptyVolumeSupport
    const volumeSupport = { ...support, roomBytes }
    const description = {
      ...known.description,
      version: CLUSTER_VERSION,
      volumeSupport,
      hostMemoryBytes,
    }
    swarm.cli.backend.commit([
      { kind: 'update', table: 'nodes', object: node({ ...known, description }) },
    ])
  }
  await swarm.cli.run('network', 'create', '--ingress', '--driver', 'overlay', 'ingress')
  const [known] = swarm.view().clusters.list()
  const object = cluster({ ...known, production: { ...emptyProduction, isOn: true } })
  swarm.cli.backend.commit([{ kind: 'update', table: 'clusters', object }])
  return swarm
}

/** `words` are the flags and the name of the stack. It does not wait for tasks. */
export function deployAs(
  swarm: StackSwarm,
  file: string,
  words: string,
  options: CliOptions = {},
): Promise<CliResult> {
  swarm.write({ 'compose.yaml': file })
  const usual = ['--resolve-image', 'never', '--detach', '--file', swarm.pathOf('compose.yaml')]
  return runCli(swarm.cli.host, ['stack', 'deploy', ...usual, ...words.split(' ')], options)
}
