/** Tests failed logins with a stand-in for `ssh`. */

import { mkdtempSync, rmSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { expect, onTestFinished, test } from 'vitest'
import { Login } from './login.ts'

test("the error names the user that a cloud server's image asks for", async () => {
  const bin = mkdtempSync(join(tmpdir(), 'tsswarm-ssh-'))
  onTestFinished(() => rmSync(bin, { recursive: true }))
  const script = `#!/bin/sh\n[ $1 != -G ] || exit 0; echo 'Please login as the user "ubuntu" rather than the user "root".'; exit 142`
  writeFileSync(join(bin, 'ssh'), script, { mode: 0o755 })
  const address = { user: 'root', host: 'a', port: undefined, socketPath: undefined }

  await expect(
    Login.open(address, { PATH: `${bin}:/usr/bin:/bin` }, () => undefined),
  ).rejects.toThrow('ubuntu@HOST')
})
