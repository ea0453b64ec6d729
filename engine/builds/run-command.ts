/** Prepares a RUN instruction: its command, mounts and network. `run-step.ts` runs the command. */
import { parseMountOptions } from '../../lib/dockerfile/mount-options.ts'
import { needsBuildKit } from '../../lib/dockerfile/needs-buildkit.ts'
import {
  findScript,
  formatWithHeredocs,
  type Instruction,
  parseArray,
} from '../../lib/dockerfile/parse.ts'
import { expandWord } from '../../lib/dockerfile/words.ts'
import { refusal } from '../../lib/errors.ts'
import { checkHostNetwork } from './local-builds.ts'
import { type MountParts, planMount, planScript, type RunMount } from './run-mounts.ts'

export type PlannedRun = {
  readonly command: readonly string[]
  readonly mounts: readonly RunMount[]
  /** Empty for the network of the build. */
  readonly network: string
  /** The cache key includes this part of the instruction. */
  readonly key: string
}

/** Resolves the flags and here-documents of the instruction. `shell` runs its shell form. */
export async function planRun(
  instruction: Instruction,
  shell: readonly string[],
  parts: MountParts,
): Promise<PlannedRun> {
  const expand = (value: string): string => expandWord(value, parts.expansion)
  const valuesOf = (flag: string): readonly string[] =>
    instruction.flags.filter(({ name }) => name === flag).map(({ value = '' }) => value)
  const [network = 'default'] = valuesOf('network').map(expand)
  const [security = 'sandbox'] = valuesOf('security')
  if (!['default', 'host', 'none'].includes(network))
    throw refusal(`RUN --network=${network} is invalid: use default, host or none`)
  if (network === 'host') checkHostNetwork(parts.request, 'RUN --network=host', 'remove the flag')
  if (security !== 'sandbox') throw needsBuildKit(`RUN --security=${security}`)
  if (valuesOf('device').length > 0) throw needsBuildKit('RUN --device')
  const options = valuesOf('mount').map((value) => parseMountOptions(value, expand))
  const mounts: RunMount[] = []
  for (const each of options) mounts.push(await planMount(each, parts))
  const script = findScript(instruction)
  let line = script?.content ?? formatWithHeredocs(instruction)
  if (script?.content.startsWith('#!')) {
    line = `/dev/pipes/${script.name.replace(/^\.|[^\w.-]/g, '_')}`
    mounts.push(planScript(line, script.content, parts))
  }
  const command = parseArray(instruction.text) ?? [...shell, line]
  if (command.length === 0) throw refusal('RUN [] has no command: name a program')
  const key = JSON.stringify([command, network, options, mounts.map((mount) => mount.key)])
  return { command, mounts, network: network === 'default' ? '' : network, key }
}
