/** Tests how Dockerfile instructions change an image's config. */
import { expect, test } from 'vitest'
import { applyChanges } from './config-changes.ts'

const BASE = { Env: ['PATH=/bin', 'HOME=/root'], Cmd: ['sh'], WorkingDir: '/srv', Custom: 1 }

test.each<[string, readonly string[], object]>([
  [
    'a command of the shell',
    ['CMD echo $HOME "a b"'],
    { Cmd: ['/bin/sh', '-c', 'echo $HOME "a b"'] },
  ],
  ['a command as a list', ['cmd ["echo", "a b"]'], { Cmd: ['echo', 'a b'] }],
  [
    'an entrypoint, which ends the old command',
    ['ENTRYPOINT ["a"]'],
    { Entrypoint: ['a'], Cmd: null },
  ],
  ['both, in any order', ['CMD ["b"]', 'ENTRYPOINT ["a"]'], { Entrypoint: ['a'], Cmd: ['b'] }],
  [
    'variables',
    [`ENV A=1 B="x y" C='$A' PATH=$PATH:/x`],
    {
      Env: ['PATH=/bin:/x', 'HOME=/root', 'A=1', 'B=x y', 'C=$A'],
    },
  ],
  ['a variable in the old form', ['ENV A some  words'], { Env: [...BASE.Env, 'A=some  words'] }],
  // biome-ignore lint/suspicious/noTemplateCurlyInString: the text is for the parser
  ['a default for a variable', ['USER ${WHO:-web}'], { User: 'web' }],
  [
    'ports',
    ['EXPOSE 80 53/udp 8000-8001'],
    {
      ExposedPorts: { '80/tcp': {}, '53/udp': {}, '8000/tcp': {}, '8001/tcp': {} },
    },
  ],
  ['labels', ['LABEL a=b "c d"=e'], { Labels: { a: 'b', 'c d': 'e' } }],
  ['volumes', ['VOLUME /a /b', 'VOLUME ["/c d"]'], { Volumes: { '/a': {}, '/b': {}, '/c d': {} } }],
  ['a relative folder', ['WORKDIR app/..//x'], { WorkingDir: '/srv/x' }],
  ['a stop signal', ['STOPSIGNAL SIGQUIT'], { StopSignal: 'SIGQUIT' }],
  ['a trigger', ['ONBUILD RUN make'], { OnBuild: ['RUN make'] }],
  [
    'a health check',
    ['HEALTHCHECK --interval=1m30s --retries=2 CMD curl x'],
    {
      Healthcheck: { Interval: 90e9, Retries: 2, Test: ['CMD-SHELL', 'curl x'] },
    },
  ],
  ['no health check', ['HEALTHCHECK NONE'], { Healthcheck: { Test: ['NONE'] } }],
  ['a line that continues', ['ENV A=1 \\\n B=2'], { Env: [...BASE.Env, 'A=1', 'B=2'] }],
])('%s', (_, changes, expected) => {
  expect(applyChanges(BASE, changes)).toEqual({ ...BASE, ...expected })
})

test.each([
  ['RUN make', 'RUN is not a valid change command'],
  ['constructor x', 'constructor is not a valid change command'],
  ['CMD', 'CMD requires at least one argument'],
  ['ENV A', 'ENV must have two arguments'],
  ['ENV A=1 B', 'can\'t find = in "B"'],
  ['EXPOSE web', 'invalid containerPort: web'],
  ['EXPOSE 70000', 'invalid containerPort: 70000'],
  ['HEALTHCHECK curl', 'HEALTHCHECK needs NONE or CMD'],
  ['HEALTHCHECK --interval=soon CMD x', 'is not a duration'],
  ['HEALTHCHECK --constructor=1 CMD x', 'unknown flag: --constructor'],
  ['STOPSIGNAL SIGNONE', 'SIGNONE'],
  ['ONBUILD FROM x', "FROM isn't allowed"],
])('%s is refused', (change, reason) => {
  expect(() => applyChanges(BASE, [change])).toThrow(reason)
})

test('a new health check inherits unset options from the old one', () => {
  const config = { Healthcheck: { Test: ['CMD', 'a'], Interval: 1, Retries: 2 } }

  expect(applyChanges(config, ['HEALTHCHECK --retries=3 CMD b'])).toEqual({
    Healthcheck: { Test: ['CMD-SHELL', 'b'], Interval: 1, Retries: 3 },
  })
})
