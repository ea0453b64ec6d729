/**
 * Makes a network namespace in a virtual machine act as a node. The daemon's network code runs in
 * the test's process, and its commands run in the machine, against that machine's kernel and tools.
 */
import { mkdirSync } from 'node:fs'
import { join } from 'node:path'
import type { NetworkChange } from '../../engine/network/change.ts'
import { inNamespace } from '../../engine/network/command.ts'
import type { Kernel } from '../../engine/network/kernel.ts'
import { silentLog } from '../../lib/log.ts'
import { Encryption } from '../../node/host/encryption.ts'
import { type HostNetwork, openHostNetwork } from '../../node/host/host-network.ts'
import { newKernel } from '../../node/host/kernel.ts'
import { runOrThrow } from '../../node/keeper/client/command-failure.ts'
import type { HostCommands } from '../../node/keeper/client/keeper-client.ts'
import type { Machine } from './machine.ts'

export const DNS_PORT = 5_353

export type GuestHost = {
  /** The name of the namespace, and the node's id. */
  readonly name: string
  readonly address: string
  readonly hash: string
  readonly commands: HostCommands
  readonly network: HostNetwork
  readonly encryption: Encryption
}

/** Records the network changes and the failed commands of all hosts. */
export type Journal = {
  readonly changes: NetworkChange[]
  /** Each failed command with its message, including those whose failure the daemon ignores. */
  readonly failures: string[]
}

/** Starts the network code for the namespace `name`. A second call is like a daemon's restart. */
export async function openGuestHost(
  { name, address }: Pick<GuestHost, 'name' | 'address'>,
  { machine, folder, journal }: { machine: Machine; folder: string; journal: Journal },
): Promise<GuestHost> {
  const commands: HostCommands = {
    run: async (argv, options) => {
      const result = await machine.run([...inNamespace(name), ...argv], options?.input)
      if (result.exitCode !== 0) journal.failures.push(`${argv.join(' ')}: ${result.stderr.trim()}`)
      return result
    },
    writeSysctl: async (path, input) => {
      await runOrThrow(commands, ['tee', `/proc/sys/${path}`], { input })
    },
  }
  const hash = name.padEnd(7, '0')
  const real = newKernel(commands, hash)
  const kernel: Kernel = {
    ...real,
    apply: (changes) => {
      journal.changes.push(...changes)
      return real.apply(changes)
    },
  }
  const stateDirectory = join(folder, name)
  mkdirSync(stateDirectory, { recursive: true })
  const network = await openHostNetwork({
    kernel,
    hash,
    stateDirectory,
    published: new Map(),
    openResolver: async () => DNS_PORT,
    findConfig: () => undefined,
  })
  const encryption = new Encryption({ keeper: commands, hash, firstPort: 51_820, log: silentLog })
  return { name, address, hash, commands, network, encryption }
}
