/** Runs Let's Encrypt's test authority and its name server where a cluster's hosts reach them. */
import { type ChildProcess, spawn } from 'node:child_process'
import { writeFileSync } from 'node:fs'
import { get } from 'node:https'
import { join } from 'node:path'
import { text } from 'node:stream/consumers'
import { type Net, uplinkAddressOf } from '../../deploy/quickstart/hosts.ts'
import { TestAuthority } from '../client-certificate.ts'
import { waitFor } from './waits.ts'

const START_MS = 60_000
const DNS_PORT = 8_053
const DNS_API_PORT = 8_055

/** The network of the hosts, and a folder for the servers' files. */
type Place = { readonly net: Net; readonly folder: string }

function start(program: string, args: readonly string[], env: object = {}): ChildProcess {
  return spawn('setpriv', ['--pdeathsig', 'KILL', program, ...args], {
    env: { ...process.env, ...env },
  })
}

/** A name server that answers every name with one address. */
export class TestDns {
  readonly server: string
  /** A DNS hook that changes this server's TXT records. */
  readonly hook: string
  readonly #process: ChildProcess

  constructor(place: Place, answer: string) {
    const address = uplinkAddressOf(place.net)
    const api = `${address}:${DNS_API_PORT}`
    this.server = `${address}:${DNS_PORT}`
    this.hook = join(place.folder, 'dns-hook')
    const script = `#!/bin/sh
[ "$1" = present ] && action=set || action=clear
echo "$1 $2" >>"$0.log"
curl --fail --noproxy '*' --data "{\\"host\\":\\"$2\\",\\"value\\":\\"$3\\"}" http://${api}/$action-txt
`
    writeFileSync(this.hook, script, { mode: 0o755 })
    this.#process = start('pebble-challtestsrv', [
      ...['-defaultIPv4', answer, '-defaultIPv6', '', '-dns01', this.server, '-management', api],
      ...['-http01', '', '-https01', '', '-tlsalpn01', ''],
    ])
    this.#process.stdout?.resume()
  }

  close(): void {
    this.#process.kill('SIGKILL')
  }
}

export class Pebble {
  /** The flags of `tsswarm route update` that choose this authority. */
  readonly flags: readonly string[]
  /** The root of the certificates that it issues. */
  root = ''
  /** Called whenever it has accepted an order. */
  onOrder: () => void = () => undefined
  readonly #process: ChildProcess
  #log = ''

  private constructor(child: ChildProcess, flags: readonly string[]) {
    this.#process = child
    this.flags = flags
    child.stdout?.on('data', (chunk: Buffer) => {
      const before = this.orders
      this.#log += chunk.toString()
      if (this.orders > before) this.onOrder()
    })
  }

  /** `settings` are added to pebble's configuration. */
  static async start(
    place: Place,
    dns: TestDns,
    port: number,
    settings: object = {},
  ): Promise<Pebble> {
    const address = uplinkAddressOf(place.net)
    const save = (name: string, data: string): string => {
      const path = join(place.folder, `pebble-${port}-${name}`)
      writeFileSync(path, data)
      return path
    }
    const authority = await TestAuthority.create()
    const { cert, key } = await authority.issue('CN=pebble', address)
    const config = {
      listenAddress: `${address}:${port}`,
      managementListenAddress: `${address}:${port + 1}`,
      certificate: save('cert.pem', cert),
      privateKey: save('key.pem', key),
      httpPort: 80,
      ...settings,
    }
    const args = [
      '-config',
      save('config.json', JSON.stringify({ pebble: config })),
      '-dnsserver',
      dns.server,
    ]
    const pebble = new Pebble(start('pebble', args, { PEBBLE_VA_NOSLEEP: '1' }), [
      ...['--acme-directory', `https://${config.listenAddress}/dir`],
      ...['--acme-root', save('root.pem', authority.cert), '--acme-resolver', dns.server],
    ])
    const readRoot = (): Promise<string | undefined> =>
      new Promise((resolve) => {
        const url = `https://${config.managementListenAddress}/roots/0`
        get(url, { ca: authority.cert }, (reply) => resolve(text(reply))).on('error', () =>
          resolve(undefined),
        )
      })
    pebble.root = await waitFor('pebble', START_MS, readRoot)
    return pebble
  }

  get orders(): number {
    return this.#log.split('Added order').length - 1
  }

  /** Stops or continues the process, so that an order cannot end. */
  signal(name: 'SIGSTOP' | 'SIGCONT' | 'SIGKILL'): void {
    this.#process.kill(name)
  }
}
