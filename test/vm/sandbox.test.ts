/** Programs work in their sandbox, with the kernel and the tools of each system. */
import { expect, onTestFinished, test } from 'vitest'
import { type Sandbox, sandboxed } from '../../engine/runtime/sandbox.ts'
import { BARE_INIT } from './images.ts'
import { bootMachine } from './machine.ts'
import { DEBIAN_11, DEBIAN_13, PREPARED_12, UNSTABLE } from './systems.ts'

const SET_UP = `mkdir /srv/in /srv/out /srv/host; echo own >/srv/in/file; echo marker >/srv/host/file
  ln -s /srv/host /srv/in/link; chown -R 70:71 /srv/in; chmod 2750 /srv/in`
const COPIES = [
  [false, 'cp -a in out'],
  [false, 'tar -c in | tar -x -C out'],
  [false, 'rsync -aHAX --numeric-ids in out'],
  [
    true,
    `export RESTIC_PASSWORD=a RESTIC_REPOSITORY=/srv/out/r TMPDIR=/srv/out HOME=/srv/out
    restic init; restic backup in; restic restore latest --target out`,
  ],
] as const

test.for([DEBIAN_11, PREPARED_12, DEBIAN_13, UNSTABLE])('$name', async (system) => {
  const kernelArguments = [`init=${BARE_INIT}`]
  const machine = await bootMachine({ system, kernelArguments, devices: [], prefix: [] })
  onTestFinished(() => machine.stop())
  await machine.sh(SET_UP)
  const sandbox: Sandbox = { live: '/srv/in', writes: ['/srv/out'], cwd: '/srv' }
  const run = (script: string, isClient = false) =>
    machine.run(sandboxed(['sh', '-ec', script], { ...sandbox, isClient }))

  for (const [isClient, script] of COPIES) {
    const { exitCode, stderr } = await run(script, isClient)
    expect(exitCode, stderr).toBe(0)
    const shown = 'cd /srv/out; cat in/file; readlink in/link; stat -c %u:%a in; rm -r in'
    expect(await machine.sh(shown), script).toBe('own\n/srv/host\n70:2750')
  }
  for (const script of ['cat in/link/file', 'cat host/file', 'touch in/file', 'touch /usr/bin/a'])
    expect((await run(`${script} || echo refused`)).stdout, script).toBe('refused\n')
})
