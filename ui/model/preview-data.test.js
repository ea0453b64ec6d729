/** Tests what the page of a preview says about its data. */
import { expect, test } from 'vitest'
import { describeData } from './preview-data.js'

const COPY = { Volume: 'pr_data', SourceVolume: 'shop_data', Node: 'h1', Bytes: 2048 }
const DATA = { Source: 'shop', AllowsOutbound: false, Copies: [{ ...COPY, CopiedBytes: 1024 }] }

test.each(
  /** @type {const} */ ([
    [{ State: 'copying' }, 'is from shop. It is being copied (1 KiB of 2 KiB). The preview cannot'],
    [{ State: 'cleaning', Job: 'shop_clean' }, 'shop_clean is cleaning the copies that it mounts'],
    [
      {
        State: 'ready',
        Job: 'shop_clean',
        Copies: [
          { ...COPY, CopiedBytes: 0, Cleaned: true },
          { ...COPY, CopiedBytes: 0, Cleaned: false, Volume: 'pr_files' },
        ],
      },
      'shop_clean has cleaned pr_data. No job cleans pr_files.',
    ],
    [{ State: 'ready', AllowsOutbound: true }, 'No job has cleaned it. The preview can reach'],
    [{ State: 'failed', Error: 'the job has failed' }, 'no data from shop, because the job has'],
  ]),
)('the data %o is described', (part, text) => {
  expect(describeData({ ...DATA, ...part })).toContain(text)
})
