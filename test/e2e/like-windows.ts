/** A stand-in for Windows, whose `ssh` can neither share a connection nor forward a socket. */
import { mkdirSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'

/** Returns the variables under which the command takes this computer for Windows. */
export function likeWindows(
  parent: string,
  ssh: string,
  path: string,
): Record<'PATH' | 'NODE_OPTIONS', string> {
  const folder = join(parent, 'windows')
  mkdirSync(folder, { recursive: true })
  const script = `#!/bin/sh
for word; do case $word in -L | -S | -O | ControlMaster=yes) echo "no $word on Windows" >&2; exit 255; esac; done
exec ${ssh} "$@"\n`
  writeFileSync(join(folder, 'ssh'), script, { mode: 0o755 })
  const platform =
    "require('child_process'); require('os'); Object.defineProperty(process, 'platform', { value: 'win32' })"
  writeFileSync(join(folder, 'platform.cjs'), platform)
  return { PATH: `${folder}:${path}`, NODE_OPTIONS: `--require=${folder}/platform.cjs` }
}
