/** The swarm of one test file: a manager on Debian 13, a worker, and a volume in use. */

import { expect } from 'vitest'
import type { Server, useServers } from './server.ts'
import { DEBIAN_13, PREPARED_12, type System } from './systems.ts'

export const DESTINATION = '/srv/backups --password-secret password'
export const LIST = `find . ! -name starts -printf '%p %y %U:%G %m\\n' | sort
  stat -c %h file; sha1sum file sparse`

export let servers: readonly [Server, Server]
/** The result of `LIST` after the last change. */
export let files: string
export let starts = 1

export function tsswarm(words: string): Promise<string> {
  return servers[0].machine.sh(`tsswarm ${words}`)
}

export function status(format: string): Promise<string> {
  return tsswarm(`volume status --format '${format}' data`)
}

export async function untilInSync(): Promise<void> {
  await expect.poll(() => status('{{.State}} {{.Standbys}}')).toMatch(/^ready .*in sync/)
}

export function inVolume({ machine }: Server, script: string, name = 'data'): Promise<string> {
  return machine.sh(`cd "$(tsswarm volume inspect --format '{{.Mountpoint}}' ${name})"; ${script}`)
}

/** Each task adds a line to the file `starts`, so an older copy has too few. */
export async function expectStartOn(server: Server): Promise<void> {
  starts += 1
  await expect.poll(() => inVolume(server, 'wc -l <starts').then(Number)).toBe(starts)
  expect(await inVolume(server, LIST)).toBe(files)
}

/** Runs `script` in the volume. Each later start must find its result. */
export async function changeFiles(server: Server, script: string): Promise<void> {
  files = await inVolume(server, `${script}; ${LIST}`)
}

export async function openSwarm(
  bootServer: ReturnType<typeof useServers>,
  worker: System = PREPARED_12,
): Promise<void> {
  servers = await Promise.all([bootServer(DEBIAN_13, 1), bootServer(worker, 2)])
  await servers[1].machine.sh(`date --set=@${await servers[0].machine.sh('date +%s.%N')}`)
  await Promise.all(servers.map((server) => server.install()))
  await tsswarm('init --dispatcher-heartbeat 10s')
  // Each test file gives the volume the copies that it tests.
  await tsswarm('swarm update --production=false --yes')
  const [join = ''] = /tsswarm join .*/.exec(await tsswarm('join-token worker')) ?? []
  await tsswarm('image load --input nginx-1.tar')
  await tsswarm(`service create --name writer --mount source=data,target=/data --stop-signal KILL \
    nginx:1 sh -c 'hostname >>/data/starts; exec sleep 1d'`)
  await servers[1].machine.sh(join)
  await changeFiles(
    servers[0],
    `head -c 1M /dev/urandom >file; ln file link; truncate -s 8M sparse; mkdir -m 2750 folder
    chown 999:998 . folder file; chmod 700 .`,
  )
  await servers[0].machine.sh('echo secret | tsswarm secret create password -')
}
