/** Creates and inspects archives whose files have capabilities, for the tests of builds. */
import { spawnSync } from 'node:child_process'
import { formatTar, imageFile } from '../deploy/quickstart/image.ts'
import { encodePaxEntry } from '../lib/io/tar-header.ts'

/** The attribute that `setcap cap_net_raw+ep` writes. */
export const NET_RAW: Buffer = Buffer.from('0100000200200000000000000000000000000000', 'hex')

/** Returns an archive with one program, which has the capability `NET_RAW`. */
export function formatCapableTar(name: string, text: string): Buffer {
  const record = Buffer.concat([Buffer.from('SCHILY.xattr.security.capability='), NET_RAW])
  return Buffer.concat([encodePaxEntry([record]), formatTar([imageFile(name, text, 0o755)])])
}

/** Returns the files in an archive that have capabilities. Any other file gives an empty list. */
export function listCapable(archive: string): readonly string[] {
  const flags = ['--xattrs', '--xattrs-include=security.capability', '-tvvf', archive]
  const { stdout } = spawnSync('tar', flags, { encoding: 'utf8' })
  return [...stdout.matchAll(/^.{10}\*.* (\S+)$/gm)].map(([, name = '']) => name)
}
