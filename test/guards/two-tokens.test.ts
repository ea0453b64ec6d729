/** Proves that the search of `two-tokens.fuzz.test.ts` finds planted bugs. */
import { beforeAll, expect, test } from 'vitest'
import { type Bug, callWithBug } from './planted.ts'
import { ALL_STACKS } from './two-tokens/owners.ts'
import type { Wanted } from './two-tokens/search.ts'

const SEARCH = new URL('./two-tokens/search.ts', import.meta.url)
const SHOP = 'stack deploy .* shop .*"build"'
const OPEN_SHOP = 'stack deploy .* shop .*"routes":\\["shop.own.test:80"\\]'
const BACKUP = [SHOP, 'volume update shop_data', 'volume backup .* shop_data']
const WITH_DATA = '^admin: .*--data-from shop --allow-uncleaned --(?!public).* shop-pr-1 '

const WITH_MARKERS: readonly (Bug & Wanted)[] = [
  {
    name: "a stack's rollback that drops a guard",
    file: 'manager/requests/stacks.ts',
    search: 'isAutomatic ? keepStackGuards(view, name, former).specs : former',
    replacement: 'former',
    fault: 'stack deploy .* => reopens: .* shop.own.test/ of shop_web',
    commands: [OPEN_SHOP, 'stack deploy .* shop .*CRASH.*"shop.own.test:80,'],
  },
  {
    name: "a service's rollback that drops a guard",
    file: 'manager/model/history/undo.ts',
    search: 'keepServiceGuards(view, spec, service.previousSpec)',
    replacement: '{ spec: service.previousSpec, notes: [] }',
    fault: 'service update .* => reopens: .* shop.own.test/admin of shop_web',
    commands: [OPEN_SHOP, 'CRASH=1 --route-add shop.own.test/admin.* shop_web'],
  },
  {
    name: 'a guard that ends unnoticed',
    file: 'manager/requests/guards/open-gate.ts',
    search: 'if (openings.length === 0) return []',
    replacement: 'return []',
    fault: '^admin: .* => unguards: shop.own.test/admin of shop_web',
    commands: ['stack deploy .* shop .*test/admin', '^admin: .*--route-rm shop.own.test/admin'],
  },
  {
    name: 'a preview without the guards of its file',
    file: 'manager/model/stack-settings/preview-isolation.ts',
    search: 'inheritGuards(view, request)',
    replacement: '{ routeEdit: request.routeEdit, notes: [] }',
    fault: ' => unguards: the preview',
    commands: ['^bob: .*--expires 300d --route web=\\S+:80 .*"routes":\\["[^/]*,user='],
  },
  {
    name: 'images without owners',
    file: 'manager/model/access/grants.ts',
    search: 'isScoped(caller) ? findReference(image) : undefined',
    replacement: 'undefined',
    fault: '^bob: .* => runs: .* marker of ann in image .*shop-web-files',
    commands: [SHOP, '^bob: .*<tag:shop-web-files>@'],
  },
  {
    name: 'a copy that is kept without the grant',
    file: 'manager/requests/stack-settings/restricted.ts',
    search: "if (body?.kind === 'keep' || body?.kind === 'password')",
    replacement: "if (body?.kind === 'password')",
    fault: '^bob: stack keep .* => keeps',
    commands: [...BACKUP, WITH_DATA, '^bob: stack keep shop-pr-1'],
  },
  {
    name: 'a grant that ends with the preview',
    file: 'manager/model/stack-settings/copy-marks.ts',
    search: 'if (stack === undefined) return []',
    replacement: 'if (findPreview(this.#view, stack) === undefined) return []',
    fault: '^bob: .* => runs: .* marker of ann in volume shop-pr-1_data',
    commands: [
      ...BACKUP,
      WITH_DATA,
      'stack keep shop-pr-1',
      '^bob: .*--name shop-pr-2_.*--network shop-pr-1_net',
    ],
  },
  {
    name: 'a copy without its password',
    file: 'manager/model/routes/logins.ts',
    search: 'hasOwnLogin(route) ? undefined : findPasswordHash(view, service)',
    replacement: 'undefined',
    fault: '--data-from .* => shows: .* data of ann in shop-pr-1_data',
    commands: [...BACKUP, WITH_DATA],
  },
  {
    name: "a copy that arrives beside a token's service",
    file: 'manager/handlers.ts',
    search: 'checkDataReaders(view, request, recorded, authored)',
    replacement: '',
    fault: '^admin: .* => runs: .* shop_eu_. reads',
    commands: [
      ...BACKUP,
      '^bob: .*--expires 300d --route .* shop-pr-2 ',
      '^bob: .*--name shop_eu_.*--network shop-pr-2_net',
      'stack expire shop-pr-2',
      '^admin: .*--data-from shop .*--allow-outbound .* shop-pr-2 ',
    ],
  },
  {
    name: 'a restore that revives a removed token',
    file: 'manager/restore/restored-state.ts',
    search: '...pauseTokens(view, wallMs),',
    replacement: '',
    fault: '^thief: .* => revives',
    commands: ['backup create', 'token rm', 'backup restore', '^thief'],
  },
  {
    name: 'a removed value that a viewer sees',
    file: 'manager/model/stack-settings/settings.ts',
    search: ', ...settings.formerValues]',
    replacement: ']',
    fault: '^viewer: .* => views: .*"serve","pin',
    commands: ['env update shop MARK', SHOP, 'rm --all --yes shop ', '^viewer: GET /services '],
  },
]
const KNOWN: readonly (Bug & Wanted)[] = [
  // The administrator deploys a token's variable, which mounts a folder of the host.
  {
    name: 'variables without writers',
    file: 'manager/model/stack-settings/writers.ts',
    search: 'return decodeWriters(revisions[0].variables, revisions[0].writers)',
    replacement: 'return new Map()',
    fault: '^admin: .* => escapes: .* has /etc',
    commands: ['^ann: stack env update shop DATA=/etc', '^admin: stack deploy .* shop .*\\{DATA'],
  },
  // A token takes a further host of a certificate that the route `*` serves.
  {
    name: 'certificates without claims',
    file: 'manager/model/claims/hosts.ts',
    search: ': listCertified(host)',
    replacement: ': []',
    fault: '^bob: .* => answers: .* takes (two.other|acme.tenants).test\\S* from \\S+ \\*$',
    commands: [
      ...ALL_STACKS.map((stack) => `stack deploy .* ${stack} `),
      '^admin: .*/certificates .*tenants',
      '^admin: .*/(shop|blog)/routes .*"\\*:80"',
      '^bob: .*(/routes .*"web"|--route).*(two.other|tenants).test:80',
    ],
  },
  ...WITH_MARKERS.map((known) => ({ ...known, hasMarkers: true })),
]

let found: unknown

// One process has all bugs, because loading the product takes longer than a search.
beforeAll(async () => {
  found = await callWithBug(KNOWN, SEARCH, 'findKnown', KNOWN)
})

test.each(KNOWN)('the search finds $name', ({ fault }) => {
  expect(found).toContain(fault)
})
