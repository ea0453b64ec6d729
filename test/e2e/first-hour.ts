/**
 * Follows docs/first-hour.md on the hosts of `machine.test.ts`, which are a swarm by then. Pebble
 * stands in for Let's Encrypt, and SeaweedFS for S3.
 * `test/vm/machine-add.test.ts` follows the installation with npm.
 */

import { mkdirSync, readFileSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { afterAll, beforeAll, expect, test, vi } from 'vitest'
import { type Net, uplinkAddressOf } from '../../deploy/quickstart/hosts.ts'
import { toOwnVersion } from '../../lib/docker/engine-version.ts'
import { writeOfficialNginxImage } from '../vm/nginx-image.ts'
import { followSection } from './guide.ts'
import type { BareHosts } from './machine-hosts.ts'
import { Pebble, TestDns } from './pebble.ts'
import { writePostgresImage } from './postgres-image.ts'
import { NEXT_VERSION, writeNextArchive } from './release-archive.ts'
import { type S3Server, startS3Server } from './s3-server.ts'

const GUIDE = readFileSync(join(import.meta.dirname, '../../docs/first-hour.md'), 'utf8')
/** This browser prints the page of the link, and then its user presses Ctrl-C. */
const BROWSER = '#!/bin/sh\ncurl "$1" >"$0.html"\nkill -INT $PPID\n'
const PROTECTED =
  /^shop_db +yes, mirror takes over +up to \d+s of unsynced(?: writes)? +(?!none|writes)\S/m

export function testFirstHour(getHosts: () => BareHosts, net: Net): void {
  const unread = GUIDE.split(/^## /m).slice(2)
  let hosts: BareHosts
  let folder = ''
  let dns: TestDns | undefined
  let pebble: Pebble | undefined
  let s3: S3Server | undefined

  async function run(script: string): Promise<string> {
    const variables = `export BROWSER=${hosts.folder}/browser ${s3?.credentials.replaceAll('\n', ' ')}`
    const typed = script.replace('s3:HOST/BUCKET', s3?.repository ?? '')
    const { status, output } = await hosts.runInTerminal(`cd ${folder}; ${variables}\n${typed}`)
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
    s3 = await startS3Server({ address: uplinkAddressOf(net) })
    dns = new TestDns(place, address)
    pebble = await Pebble.start(place, dns, 14_000)
    writeFileSync(root, pebble.root)
    writeFileSync(
      join(hosts.home, '.curlrc'),
      `silent\nshow-error\ncacert ${root}\nresolve shop.example.com:443:${address}\n`,
    )
    writeFileSync(join(hosts.folder, 'browser'), BROWSER, { mode: 0o755 })
    writeOfficialNginxImage(image)
    writePostgresImage(join(hosts.folder, 'postgres.tar'))
    await run(`tsswarm route update ${pebble.flags.join(' ')}
      for image in ${image} ${hosts.folder}/postgres.tar; do tsswarm load --input $image; done`)
  })

  afterAll(async () => {
    // The other tests of these hosts expect no stack.
    await run('tsswarm stack rm --yes shop; tsswarm swarm update --production=false --yes').finally(
      () => {
        pebble?.signal('SIGKILL')
        dns?.close()
        return s3?.stop()
      },
    )
  })

  test('Create the swarm', async ({ task }) => {
    expect((await follow(task.name)).match(/ (?:Leader|Manager) +Ready /g)).toHaveLength(3)
    expect(await run('stat -c %a ~/.local/share/tsswarm/recovery/*')).toBe('600\n')
  })

  test('Deploy your application', async ({ task }) => {
    expect(await follow(task.name)).toMatch(/^shop_db .*^We are open\.\n$/ms)

    await vi.waitFor(async () => expect(await run('tsswarm stack deploy shop')).toMatch(PROTECTED))
  })

  test('Release a new version', async ({ task }) => {
    expect(await follow(task.name)).toMatch(/^We have tea\.$.*^We are open\.\n$/ms)
  })

  test('Open the dashboard', async ({ task }) => {
    await follow(task.name)

    expect(readFileSync(join(hosts.folder, 'browser.html'), 'utf8')).toContain('<title>tsswarm')
  })

  test('Take a host away', async ({ task }) => {
    const list = "tsswarm stack ps --format '{{.Node}} {{.CurrentState}}' shop"
    const runAndWait = async (script: string): Promise<string> => {
      const output = await run(script)
      await vi.waitFor(async () => {
        const tasks = await run(list)
        expect(tasks.match(/^\w(?= Running)/gm)?.join(''), tasks).toMatch(/^[ab]{2}$/)
      })
      return output
    }

    const output = await followSection(unread, task.name, { folder, run: runAndWait })

    expect(output).toContain('We are open.')
  })

  test('Check the swarm', async ({ task }) => {
    // The former home catches up after a drain.
    await vi.waitFor(async () => expect(await run('tsswarm doctor')).toMatch(PROTECTED))

    expect(await follow(task.name)).toMatch(/ snapshot +this-volume/)
    expect(unread.join('')).not.toContain('```')
  })

  // The swarm of `upgrade-guide.test.ts` has no routes.
  test('the route answers all the time while its router is upgraded', async () => {
    await writeNextArchive(join(folder, 'next.tar.gz'))
    const visit = `curl --connect-to ::${hosts.addressOf('a')}: https://shop.example.com`

    await run(`while [ ! -e upgraded ]; do ${visit} || true; sleep 0.1; done >visits 2>&1 &
      tsswarm upgrade --allow-unsigned --skip b --skip c --timeout 3m --monitor 1s next.tar.gz; touch upgraded; wait`)

    expect(hosts.runOn('a', 'tsswarm --version')).toContain(toOwnVersion(NEXT_VERSION))
    expect(readFileSync(join(folder, 'visits'), 'utf8')).toMatch(/^(?:We are open\.\n){10,}$/)
  })
}
