/**
 * A host for containerd runtime tests. It has a temporary state directory, a keeper (the daemon's
 * helper process), containerd and node networking. Everything is cleaned up afterwards.
 */
import { existsSync, mkdtempSync, readdirSync, readFileSync, rmdirSync, rmSync } from 'node:fs'
import { join } from 'node:path'
import { setTimeout as delay } from 'node:timers/promises'
import { type Log, silentLog } from '../../lib/log.ts'
import { type KeeperHost, openKeeperHost } from '../../node/host/host.ts'
import { KeeperClient } from '../../node/keeper/client/keeper-client.ts'
import { type HostPaths, openHostPaths } from '../../node/keeper/host-paths.ts'
import { waitFor } from './waits.ts'

const WAIT_MS = 60_000

// These keepers run the TypeScript sources. Each start would otherwise strip all their types.
process.env['NODE_COMPILE_CACHE'] = join(import.meta.dirname, '..', '..', '.cache', 'compiled')

export type TestHost = {
  readonly host: KeeperHost
  readonly paths: HostPaths
  readonly keeper: KeeperClient
  restartContainerd(): Promise<void>
  /**
   * Removes everything that this test host created on the machine. The caller must remove the
   * host's containers first.
   */
  close(): Promise<void>
}

export async function openTestHost(log: Log = silentLog): Promise<TestHost> {
  const folder = mkdtempSync('/var/tmp/tsswarm-e2e-')
  const paths = openHostPaths(join(folder, 'state'))
  const keeper = new KeeperClient({ paths, log })
  const host = await openKeeperHost({
    paths,
    keeper,
    log,
    refusedPorts: new Map([['22/tcp', 'ssh']]),
  })
  const containerdPid = (): number =>
    Number(JSON.parse(readFileSync(join(paths.runDirectory, 'containerd.json'), 'utf8')).pid)
  return {
    host,
    paths,
    keeper,
    restartContainerd: async () => {
      const pid = containerdPid()
      process.kill(pid, 'SIGKILL')
      await waitFor('another containerd', WAIT_MS, async () =>
        containerdPid() === pid ? undefined : true,
      )
      await keeper.ensureContainerd()
    },
    close: async () => {
      await host.removeNetwork()
      const pid = await keeper.pid()
      await keeper.end(true)
      await waitFor('the keeper to end', WAIT_MS, async () =>
        existsSync(`/proc/${pid}/exe`) ? undefined : true,
      )
      for (const name of [paths.hash, `keeper-${paths.hash}`, `containerd-${paths.hash}`]) {
        await removeCgroups(name)
      }
      rmSync(folder, { recursive: true, force: true })
      rmSync(paths.runDirectory, { recursive: true, force: true })
    },
  }
}

/**
 * Removes the host's cgroups in all hierarchies. This may take a moment, because processes that
 * just exited can linger in a cgroup.
 */
async function removeCgroups(name: string): Promise<void> {
  const root = '/sys/fs/cgroup'
  const isUnified = existsSync(`${root}/cgroup.controllers`)
  const roots = isUnified ? [root] : readdirSync(root).map((hierarchy) => `${root}/${hierarchy}`)
  for (const path of roots.map((each) => `${each}/tsswarm/${name}`)) {
    for (let attempt = 0; existsSync(path) && attempt < 100; attempt++) {
      try {
        rmdirSync(path)
      } catch {
        await delay(20)
      }
    }
  }
}
