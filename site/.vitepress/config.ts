/** Configures VitePress. It imports none of its types, so the compiler works without that package. */
import { readFileSync } from 'node:fs'
import { formatAnchor } from '../markdown.ts'

type Markdown = {
  readonly renderer: {
    readonly rules: Record<
      string,
      (tokens: readonly { readonly content: string }[], index: number) => string
    >
  }
  readonly utils: { readonly escapeHtml: (text: string) => string }
}

const PAGES = '.cache/pages'
const STYLE = `
.vp-doc :is(th, td) { padding: 6px 10px !important; vertical-align: top }
.vp-doc td code { display: inline-block; max-width: min(20rem, 38vw); padding-block: 0 !important }
.vp-doc td:nth-child(2):last-child { overflow-wrap: anywhere; min-width: 9rem }
.vp-doc pre { overflow-x: auto }
`

/** Makes a group of the sidebar from each table of the index. */
function readSidebar(): readonly object[] {
  return readFileSync(`${PAGES}/index.md`, 'utf8')
    .split(/^##+ /m)
    .slice(1)
    .map((section) => ({
      text: section.split('\n')[0],
      items: [...section.matchAll(/\[([^[\]]+)\]\(([\w./-]+)\)/g)].map(([, text = '', link]) => ({
        text: text.replace(/^(?!tsswarm)./, (letter) => letter.toUpperCase()),
        link,
      })),
    }))
    .filter(({ items }) => items.length > 0)
    .map((group, index) => ({ ...group, collapsed: index > 0 }))
}

/** Keeps Vue from evaluating Go templates, such as `{{.Name}}`. */
function protectTemplates({ renderer: { rules }, utils }: Markdown): void {
  rules['code_inline'] = (tokens, index) =>
    `<code v-pre>${utils.escapeHtml(tokens[index]?.content ?? '')}</code>`
  rules['text'] = (tokens, index) =>
    utils.escapeHtml(tokens[index]?.content ?? '').replaceAll('{{', '<span v-pre>{{</span>')
}

// VitePress sends the source of these functions to the browser, so they can use nothing around them.
const miniSearch = {
  // The index has a flag or a key both as a whole and as its words.
  options: {
    tokenize: (text: string) => [
      ...(text.match(/[a-z\d]+/gi) ?? []),
      ...(text.match(/[\w-]+/g) ?? []).filter((word) => /[_-]/.test(word)),
    ],
  },
  searchOptions: {
    tokenize: (text: string) => text.match(/--[\w-]+|\w+/g) ?? [],
    combineWith: 'AND',
    // Guides come first, and the top of a page comes before its sections.
    boostDocument: (
      id: string,
      _term: string,
      { titles }: { readonly titles: readonly string[] },
    ) => {
      if (/^\/(?:contributing|repository\/bench|reference\/api)/.test(id)) return 0.2
      if (id.startsWith('/reference/')) return 0.5
      return titles.length === 0 ? 2 : 1
    },
  },
}

const config: object = {
  title: 'tsswarm',
  description: 'The manual of tsswarm',
  srcDir: PAGES,
  outDir: 'dist',
  cacheDir: '.cache/vite',
  metaChunk: true,
  router: { prefetchLinks: false },
  head: [
    ['link', { rel: 'icon', href: 'data:,' }],
    ['style', {}, STYLE],
  ],
  markdown: {
    html: false,
    linkify: false,
    attrs: { disable: true },
    anchor: { slugify: formatAnchor },
    config: protectTemplates,
  },
  // The search index is one large file, which loads only when the search opens.
  vite: { build: { chunkSizeWarningLimit: 4_000 } },
  themeConfig: {
    nav: [
      { text: 'Guides', link: '/' },
      { text: 'Commands', link: '/reference/commands' },
      { text: 'Compose', link: '/reference/compose' },
      { text: 'API', link: '/reference/api' },
    ],
    sidebar: readSidebar(),
    outline: [2, 3],
    docFooter: { prev: false, next: false },
    search: { provider: 'local', options: { miniSearch } },
  },
}

export default config
