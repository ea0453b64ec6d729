/**
 * Follows docs/first-hour.md on the hosts of `machine.test.ts`, which are a swarm by then. Pebble
 * stands in for Let's Encrypt. `test/vm/machine-add.test.ts` follows the installation with npm.
 */
import { mkdirSync, readFileSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { afterAll, beforeAll, expect, test, vi } from 'vitest'
import type { Net } from '../../deploy/quickstart/hosts.ts'
import { writeOfficialNginxImage } from '../vm/nginx-image.ts'
import { followSection } from './guide.ts'
import type { BareHosts } from './machine-hosts.ts'
import { Pebble, TestDns } from './pebble.ts'
import { NEXT_VERSION, writeNextArchive } from './release-archive.ts'

const GUIDE = readFileSync(join(import.meta.dirname, '../../docs/first-hour.md'), 'utf8')
/** This browser prints the page of the link, and then its user presses Ctrl-C. */
const BROWSER = '#!/bin/sh\ncurl "$1" >"$0.html"\nkill -INT $PPID\n'

export function testFirstHour(getHosts: () => BareHosts, net: Net): void {
  const unread = GUIDE.split(/^## /m).slice(2)
  let hosts: BareHosts
  let folder = ''
  let dns: TestDns | undefined
  let pebble: Pebble | undefined

  async function run(script: string): Promise<string> {
    const variables = `export BROWSER=${hosts.folder}/browser TSSWARM_BACKUP_PASSWORD=first-hour`
    const { status, output } = await hosts.runInTerminal(`cd ${folder}; ${variables}\n${script}`)
    expect(status, output).toBe(0)
    return output
  }

  function follow(title: string): Promise<string> {
    return followSection(unread, title, { folder, run })
  }

  beforeAll(async () => {
    hosts = getHosts()
    folder = join(hosts.home, 'site')
    mkdirSync(folder)
    const place = { net, folder: hosts.folder }
    const [root, image] = [join(hosts.folder, 'root.pem'), join(hosts.folder, 'nginx.tar')]
    const address = hosts.addressOf('c')
    dns = new TestDns(place, address)
    pebble = await Pebble.start(place, dns, 14_000)
    writeFileSync(root, pebble.root)
    writeFileSync(
      join(hosts.home, '.curlrc'),
      `silent\nshow-error\ncacert ${root}\nresolve www.example.com:443:${address}\n`,
    )
    writeFileSync(join(hosts.folder, 'browser'), BROWSER, { mode: 0o755 })
    writeOfficialNginxImage(image)
    await run(`tsswarm route settings ${pebble.flags.join(' ')}; tsswarm load --input ${image}`)
  })

  afterAll(() => {
    pebble?.signal('SIGKILL')
    dns?.close()
  })

  test('Create the swarm', async ({ task }) => {
    expect((await follow(task.name)).match(/ (?:Leader|Manager) +Ready /g)).toHaveLength(3)
  })

  test('Put a website online', async ({ task }) => {
    const output = await follow(task.name)

    const nodes = [...output.matchAll(/ web\.\d +\S+ +(\w) +Running/g)].map(([, node]) => node)
    expect(nodes.sort()).toEqual(['a', 'b', 'c'])
    expect(output).toMatch(/Welcome to nginx!\n$/)
  })

  test('Open the dashboard', async ({ task }) => {
    await follow(task.name)

    expect(readFileSync(join(hosts.folder, 'browser.html'), 'utf8')).toContain('<title>tsswarm')
  })

  test('Release your own page', async ({ task }) => {
    expect(await follow(task.name)).toMatch(/^We are open\.$.*^Welcome to nginx!\n$/ms)
  })

  test('Take a host away', async ({ task }) => {
    const list = "tsswarm service ps --format '{{.Node}} {{.CurrentState}}' web"
    const runAndWait = async (script: string): Promise<string> => {
      const output = await run(script)
      await vi.waitFor(async () => {
        const tasks = await run(list)
        expect(tasks.match(/^\w(?= Running)/gm)?.join(''), tasks).toMatch(/^[ab]{3}$/)
      })
      return output
    }

    const output = await followSection(unread, task.name, { folder, run: runAndWait })

    expect(output).toContain('Welcome to nginx!')
  })

  test('Back up the swarm', async ({ task }) => {
    expect(await follow(task.name)).toMatch(/\bweb\b/)
  })

  test('Check the swarm', async ({ task }) => {
    await follow(task.name)

    expect(unread.join('')).not.toContain('```')
  })

  // The swarm of `upgrade-guide.test.ts` has no routes.
  test('the route answers all the time while its router is upgraded', async () => {
    await writeNextArchive(join(folder, 'next.tar.gz'))
    const visit = `curl --connect-to ::${hosts.addressOf('a')}: https://www.example.com`

    await run(`while [ ! -e upgraded ]; do ${visit} || true; sleep 0.1; done >visits 2>&1 &
      tsswarm upgrade --skip b --skip c --timeout 3m --monitor 1s next.tar.gz; touch upgraded; wait`)

    expect(hosts.runOn('a', 'tsswarm --version')).toContain(NEXT_VERSION)
    expect(readFileSync(join(folder, 'visits'), 'utf8')).toMatch(/^(?:Welcome to nginx!\n){10,}$/)
  })
}
