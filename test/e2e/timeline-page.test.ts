/**
 * Goes back with the dashboard alone, in Chromium, on three hosts with production settings. The tests
 * build on each other. If DASHBOARD_SHOTS names a folder, they save screenshots there.
 */
import { writeFileSync } from 'node:fs'
import { join } from 'node:path'
import type { Browser, Locator, Page } from 'playwright-core'
import { afterAll, afterEach, beforeAll, expect, test, vi } from 'vitest'
import { mustTsswarm } from '../../deploy/quickstart/cluster.ts'
import { uplinkAddressOf } from '../../deploy/quickstart/hosts.ts'
import { type DashboardLink, launchBrowser, openLink } from '../browser.ts'
import { BRIEF_WATCH, type Cluster, IMAGE, openCluster } from './cluster.ts'
import { type S3Server, startS3Server } from './s3-server.ts'

const SLOW = { timeout: 120_000, interval: 500 }
const LONG = { timeout: 400_000 }
const WIDE = { width: 1_440, height: 900 }
const NARROW = { width: 390, height: 844 }

let cluster: Cluster
let s3: S3Server
let browser: Browser
let page: Page
const links: DashboardLink[] = []
const errors: string[] = []

const run = (line: string): Promise<string> => mustTsswarm(cluster.host(1), ...line.split(' '))
const button = (name: string | RegExp, within: Page | Locator = page): Locator =>
  within.getByRole('button', { name, exact: true }).first()

/** The service adds its version to the data, once. */
async function deploy(version: string): Promise<void> {
  const path = join(cluster.state.place.folder, 'compose.yaml')
  const script = `grep -q ${version} /data/rows || echo ${version} >>/data/rows; sync; exec sleep 1d`
  const db = { image: IMAGE, command: ['sh', '-c', script], stop_grace_period: '1s' }
  const services = { db: { ...db, volumes: ['data:/data'], deploy: BRIEF_WATCH } }
  writeFileSync(path, JSON.stringify({ services, volumes: { data: {} } }))
  await run(`stack deploy -f ${path} shop`)
}

function expectRows(stack: string, rows: string): Promise<void> {
  const read = (): Promise<string> => run(`task exec ${stack}_db.1 cat /data/rows`).catch(String)
  return vi.waitFor(async () => expect(await read()).toBe(rows), SLOW)
}

async function signIn(...flags: readonly string[]): Promise<Page> {
  const link = await openLink(cluster.host(1).socket, ...flags)
  links.push(link)
  const opened = await browser.newPage({ viewport: WIDE })
  opened.setDefaultTimeout(60_000)
  opened.on('pageerror', (error) => errors.push(String(error)))
  await opened.goto(link.url, { waitUntil: 'commit' })
  await opened.getByRole('heading', { name: 'Cluster' }).waitFor()
  return opened
}

async function visit(path: string, target: Page = page): Promise<void> {
  await target.goto(new URL(`#/${path}`, target.url()).href)
}

/** Checks that nothing is cut off at the sides, on a desktop and on a phone. */
async function look(name: string): Promise<void> {
  const folder = process.env['DASHBOARD_SHOTS']
  for (const size of [NARROW, WIDE]) {
    await page.setViewportSize(size)
    for (const colorScheme of folder ? (['dark', 'light'] as const) : []) {
      await page.emulateMedia({ colorScheme })
      await page.screenshot({ path: `${folder}/${name}-${size.width}-${colorScheme}.png` })
    }
    const cut = await page.evaluate(`[...document.querySelectorAll('html, dialog, td')]
      .filter((each) => each.scrollWidth > each.clientWidth + 1).map((each) => each.innerText)`)
    expect.soft([name, cut]).toEqual([name, []])
  }
}

async function confirm(verb: string, text: string | RegExp, name: string): Promise<void> {
  const dialog = page.getByRole('dialog')
  await expect.poll(() => dialog.innerText(), { timeout: 30_000 }).toMatch(text)
  await look(name)
  await button(verb, dialog).click()
  await dialog.filter({ hasText: text }).waitFor({ state: 'detached' })
}

beforeAll(async () => {
  cluster = await openCluster(51, { hosts: 3, managers: 3 })
  s3 = await startS3Server({ address: uplinkAddressOf(cluster.state.place.net) })
  const keys = join(cluster.state.place.folder, 'keys')
  writeFileSync(keys, s3.credentials)
  await run(
    `swarm update --production --yes --backup-to ${s3.repository} --credentials-file ${keys}`,
  )
  await deploy('one')
  const readTable = (): Promise<unknown> =>
    cluster.call(cluster.host(1), 'GET', '/tsswarm/v1/protection')
  await vi.waitFor(async () => expect(await readTable()).toMatchObject({ Pending: [] }), SLOW)
  await deploy('two')
  await expectRows('shop', 'one\ntwo\n')
  browser = await launchBrowser()
  page = await signIn()
}, LONG.timeout)

afterEach(() => {
  expect(errors.splice(0)).toEqual([])
})

afterAll(async () => {
  await browser?.close()
  for (const link of links) link.close()
  await s3?.stop()
  cluster?.close()
})

test('a stack goes back with its data, and forward again', LONG, async () => {
  await visit('stacks/shop/history')
  await button(/^Go back to the backup of|^Show .* regular backup/).waitFor()
  await look('stack')

  await button('Go back to before the last deployment').click()
  await confirm('Go back', /with revision 1\..*loses the writes/s, 'go-back')
  await page.getByText('shop is going back').waitFor()
  await look('progress')
  await page.getByText('shop has gone back').waitFor()
  await expectRows('shop', 'one\n')
  await look('result')

  await button('Undo').click()
  await confirm('Go back', 'with revision 2.', 'undo')
  await expectRows('shop', 'one\ntwo\n')
})

test('an entry opens as a preview, with the code and the data of its time', LONG, async () => {
  await button('Open as a preview: before revision 2').click()
  await page.getByLabel('Name', { exact: true }).fill('before')
  await page.getByText("before_data would get production's data uncleaned").waitFor()
  await page.getByLabel('Copy volumes that no job cleans').check()
  await confirm('Open the preview', 'volume before_data gets a copy', 'preview')
  await confirm('Close', 'Copy the password now', 'preview-password')

  await page.getByText('Its data is from shop').waitFor()
  await expectRows('before', 'one\n')
})

test('a volume gets a checkpoint, which is restored as a copy', LONG, async () => {
  await visit('volumes/shop_data')
  await page.getByText('It gets a checkpoint every 5 minutes').waitFor()
  await look('volume-overview')
  await page.getByRole('link', { name: 'History' }).click()
  await button('Make a checkpoint now').click()
  await confirm('Make a checkpoint', 'volume checkpoint shop_data', 'checkpoint')
  const row = page.getByRole('row').filter({ hasText: 'on request' })
  await row.waitFor()
  await look('volume')

  await button(/^Restore as a copy/, row).click()
  await page.getByLabel('Name of the new volume').fill('copy')
  await confirm('Restore', 'gets the data of', 'copy')

  await page.getByRole('row', { name: /restore done/ }).waitFor()
})

test('a volume goes back alone', LONG, async () => {
  await run('task exec shop_db.1 touch /data/mistake')
  await visit('volumes/shop_data/history')

  await button(/^Go back/, page.getByRole('row').filter({ hasText: 'on request' })).click()
  await confirm('Go back', 'The services keep their revision', 'volume-go-back')

  const list = (): Promise<string> => run('task exec shop_db.1 ls /data').catch(() => '')
  await expect.poll(list, SLOW).toMatch(/^(?!.*mistake).*rows/s)
})

test('a viewer sees the points, but no action', async () => {
  const viewer = await signIn('--role', 'view')
  await visit('stacks/shop/history', viewer)
  await viewer.getByText('before a deployment').first().waitFor()

  const buttons = await viewer.locator('main button:not([aria-expanded])').allInnerTexts()
  expect(buttons).toEqual([])
})
