/** Builds the manual's website, and reads it in Chromium at the widths of a desktop and a phone. */
import { globSync, readFileSync } from 'node:fs'
import { join } from 'node:path'
import type { Browser, Page } from 'playwright-core'
import { afterAll, afterEach, beforeAll, describe, expect, test } from 'vitest'
import { buildSite } from '../../site/build.ts'
import { type Site, serveSite } from '../../site/serve.ts'
import { launchBrowser } from '../browser.ts'
import { ROOT } from '../source-files.ts'

const WIDTHS = [1440, 390]
const SCREENSHOTS = join(ROOT, 'site/.cache/screenshots')

let site: Site
let browser: Browser
let page: Page
/** The HTML of each page, by its path. */
const pages = new Map<string, string>()
const faults: string[] = []

beforeAll(async () => {
  const folder = buildSite()
  for (const path of globSync('**/*.html', { cwd: folder, exclude: ['404.html'] }))
    pages.set(`/${path.replace(/^index\.html$/, '')}`, readFileSync(join(folder, path), 'utf8'))
  site = await serveSite(folder)
  browser = await launchBrowser()
  page = await browser.newPage({ baseURL: site.url, reducedMotion: 'reduce' })
  await page.route(
    (url) => !url.href.startsWith(site.url),
    (route) => {
      faults.push(`${route.request().url()} is outside of the site`)
      return route.abort()
    },
  )
  page.on('pageerror', (error) => faults.push(`${page.url()}: ${error}`))
  page.on('console', (message) => {
    if (message.type() === 'error') faults.push(`${page.url()}: ${message.text()}`)
  })
}, 900_000)

afterEach(() => {
  expect(faults.splice(0)).toEqual([])
})

afterAll(async () => {
  await browser?.close()
  site?.close()
})

test('every page of the manual is on the site', () => {
  const sources = globSync('**/*.md', { cwd: join(ROOT, 'docs') })

  expect(sources.filter((path) => !pages.has(`/${path.replace(/md$/, 'html')}`))).toEqual([
    'README.md',
  ])
})

test('no link or anchor is broken', () => {
  const links = [...pages].flatMap(([path, html]) =>
    [...html.matchAll(/<a [^<>]*?href="(?!https?:)([^"]*)"/g)].map(([, href = '']) => ({
      path,
      href,
    })),
  )
  const broken = links.filter(({ path, href }) => {
    const { pathname, hash } = new URL(href, new URL(path, site.url))
    return !pages.get(pathname)?.includes(hash && ` id="${hash.slice(1)}"`)
  })

  expect(links.length).toBeGreaterThan(1_000)
  expect(broken).toEqual([])
})

describe.each(WIDTHS)('at %d pixels', (width) => {
  beforeAll(async () => {
    await page.setViewportSize({ width, height: 900 })
    await page.goto('/', { waitUntil: 'networkidle' })
    await page.screenshot({ path: join(SCREENSHOTS, `${width}-index.png`) })
  })

  test.each([
    ['backup', '/backups.html'],
    ['wildcard', '/routes.html'],
    ['--limit-memory', '/reference/commands/service.html'],
  ])('the first result for %s opens %s', async (query, path) => {
    await page.getByRole('button', { name: 'Search', exact: true }).click()
    await page.locator('#localsearch-input').fill(query)
    const first = page.locator('a.result').first()
    await expect.poll(() => first.getAttribute('href')).toContain(`${path}#`)
    await page.screenshot({ path: join(SCREENSHOTS, `${width}-${query}-search.png`) })
    await first.click()
    await waitForContent(path)

    expect(await page.locator('main').textContent()).toContain(query)
    await page.screenshot({ path: join(SCREENSHOTS, `${width}-${query}.png`) })
  })

  test('every page opens, and none scrolls sideways', async () => {
    for (const path of pages.keys()) {
      // The site's router opens a page much faster than a full load does.
      await page.evaluate(
        `history.replaceState({}, '', '${path}'); dispatchEvent(new PopStateEvent('popstate', { state: {} }))`,
      )
      await waitForContent(path)

      expect
        .soft(await page.evaluate('document.documentElement.scrollWidth'), path)
        .toBeLessThanOrEqual(width)
    }
  })
})

/** VitePress gives the content of a page a class that it makes from the path. */
async function waitForContent(path: string): Promise<void> {
  const name = path.replace(/\.html$/, '').replaceAll('/', '_')
  await page.waitForFunction(`document.querySelector('.vp-doc.${name} h1') !== null`)
}
