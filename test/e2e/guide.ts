/** Follows a guide in `docs/` word for word: it saves each file and runs each command of the page. */
import { execFile, spawn } from 'node:child_process'
import { once } from 'node:events'
import { mkdirSync, writeFileSync } from 'node:fs'
import { dirname, join } from 'node:path'
import { promisify } from 'node:util'
import { expect, onTestFinished } from 'vitest'
import { TSSWARM } from '../../deploy/quickstart/cluster.ts'
import type { Cluster } from './cluster.ts'

export class Guide {
  /** The sections that have not been followed yet. */
  readonly unread: string[]
  /** The reader's folder. */
  readonly folder: string
  readonly #env: Readonly<Record<string, string>>

  /** The reader works on the cluster's first host, with these further variables. */
  constructor(page: string, cluster: Cluster, variables: Readonly<Record<string, string>>) {
    this.unread = page.split(/^## /m).slice(1)
    this.folder = join(cluster.state.place.folder, 'reader')
    mkdirSync(this.folder)
    this.#env = {
      PATH: `${dirname(TSSWARM)}:${process.env['PATH']}`,
      TSSWARM_HOST: `unix://${cluster.host(1).socket}`,
      ...variables,
    }
  }

  /** Follows the next section, and returns the output of its commands. */
  follow(title: string): Promise<string> {
    return followSection(this.unread, title, {
      folder: this.folder,
      run: (text) => this.#run(text),
    })
  }

  /** Forwards a port of this machine until the test ends. */
  forward(service: string, ports: string): Promise<string> {
    return this.#run(`tsswarm service forward ${service} ${ports}`)
  }

  async #run(script: string): Promise<string> {
    const options = { cwd: this.folder, env: this.#env }
    if (script.startsWith('tsswarm service forward')) {
      // The reader leaves this command running, and goes on in another terminal.
      const child = spawn('sh', ['-c', `exec ${script}`], options)
      onTestFinished(() => void child.kill())
      return String(await Promise.race([once(child.stdout, 'data'), once(child, 'exit')]))
    }
    const run = promisify(execFile)('sh', ['-ec', `exec </dev/null 2>&1\n${script}`], options)
    return (await run.catch((error) => Promise.reject(new Error(`${error}${error.stdout}`)))).stdout
  }
}

/** Takes the next section off `unread` and follows it, for a reader who runs commands in any way. */
export async function followSection(
  unread: string[],
  title: string,
  reader: { readonly folder: string; readonly run: (script: string) => Promise<string> },
): Promise<string> {
  const section = unread.shift() ?? ''
  expect(section.split('\n')[0]).toBe(title)
  let output = ''
  for (const { 1: language, 2: text = '', index } of section.matchAll(/^```(\w+)\n(.*?)^```/gms)) {
    const [, name = ''] = /.*Save this as `(\S+)`/s.exec(section.slice(0, index)) ?? []
    if (language === 'sh') output += await reader.run(text)
    else writeFileSync(join(reader.folder, name), text)
  }
  return output
}
