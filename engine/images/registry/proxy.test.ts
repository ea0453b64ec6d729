/** Tests proxy selection for requests. The rules are the same as Go's. */
import { expect, test } from 'vitest'
import { findProxy } from './proxy.ts'

const env = { HTTPS_PROXY: 'http://user:hunter2@proxy:3128', http_proxy: 'plain:8080' }

test.each([
  ['https://r.example/v2/', '', 'http://user:hunter2@proxy:3128'],
  ['http://r.example/v2/', '', 'http://plain:8080'],
  ['https://localhost:5000/', '', ''],
  ['https://127.8.8.8/', '', ''],
  ['https://[::1]:5000/', '', ''],
  ['https://r.example/', '*', ''],
  ['https://r.example/', 'other, R.example ,', ''],
  ['https://a.r.example/', 'r.example', ''],
  ['https://ar.example/', 'r.example', 'http://user:hunter2@proxy:3128'],
  ['https://r.example/', '.r.example', 'http://user:hunter2@proxy:3128'],
  ['https://a.r.example/', '*.r.example', ''],
  ['https://r.example/', 'r.example:443', ''],
  ['https://r.example:5000/', 'r.example:443', 'http://user:hunter2@proxy:3128'],
  ['https://10.1.2.3/', '10.0.0.0/8', ''],
  ['https://10.1.2.3/', '10.1.2.3', ''],
  ['https://10.1.2.3/', '10.1.2', 'http://user:hunter2@proxy:3128'],
  ['https://[fd00::1]:5000/', 'fd00::/8', ''],
  ['https://[fd00::1]:5000/', '[fd00::1]:5000', ''],
  ['https://[fd00::1]:5000/', 'fd00::1', ''],
])('proxy for %s with NO_PROXY=%j', (url, NO_PROXY, proxy) => {
  expect(findProxy(new URL(url), { ...env, NO_PROXY })).toBe(proxy)
})

test.each(['socks5://u:hunter2@p', 'ftp://u:hunter2@p', 'http://u:hunter2@:x'])(
  'an unusable proxy URL is refused without showing its password: %s',
  (HTTPS_PROXY) => {
    expect(() => findProxy(new URL('https://r.example'), { HTTPS_PROXY })).toThrow(
      /^HTTPS_PROXY must be the http address of a proxy$/,
    )
  },
)
