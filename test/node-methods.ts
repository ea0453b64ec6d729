/** Lists the gRPC methods that nodes serve, as the `.proto` files define them. */
import { readdirSync, readFileSync } from 'node:fs'
import { join } from 'node:path'

const FOLDER = join(import.meta.dirname, '..', 'proto')

export type NodeMethod = {
  readonly path: string
  /** The node roles that may call the method. Empty if the method requires no certificate. */
  readonly roles: readonly string[]
}

export function listNodeMethods(): readonly NodeMethod[] {
  const files = readdirSync(FOLDER).filter((name) => name.endsWith('.proto'))
  const lines = files.sort().flatMap((name) => readFileSync(join(FOLDER, name), 'utf8').split('\n'))
  const methods: NodeMethod[] = []
  let service = ''
  for (const line of lines) {
    service = /^service (\w+)/.exec(line)?.[1] ?? service
    const name = /^ {2}rpc (\w+)/.exec(line)?.[1]
    const roles = /option \(roles\) = "([\w,]+)"/.exec(line)?.[1]?.split(',') ?? []
    if (name !== undefined) methods.push({ path: `/tsswarm.${service}/${name}`, roles })
  }
  return methods
}
