/** The screen for a browser that has no session. It signs in with a token, or names the command. */
import { useState } from 'preact/hooks'
import { call, messageOf } from '../data/api.js'
import { html } from '../html.js'
import { redeem } from '../session.js'
import { Command, ErrorBox } from '../widgets/basics.js'
import { Checkbox, TokenField } from '../widgets/fields.js'

export function SignIn() {
  // Only `tsswarm ui` serves the page without TLS. It could not end a token's session when it
  // stops, and the next program on its port would get that session from the browser.
  const takesTokens = location.protocol === 'https:'
  return html`
    <main class="signed-out">
      <img src="/ui/logo.svg" alt="" />
      <h1>You are not signed in</h1>
      ${takesTokens && html`<${TokenForm} />`}
      <p>${takesTokens ? 'Or run' : 'Run'} this command to get a new link. Each link works only once.</p>
      <${Command} words=${takesTokens ? ['ui', '--url', location.origin] : ['ui']} />
    </main>`
}

function TokenForm() {
  const [token, setToken] = useState('')
  const [isReadOnly, setReadOnly] = useState(false)
  const [{ isBusy, error }, setProgress] = useState({ isBusy: false, error: '' })
  /** @param {Event} event */
  const submit = async (event) => {
    event.preventDefault()
    if (isBusy) return
    setProgress({ isBusy: true, error: '' })
    try {
      // The token gets a link for itself, as with `tsswarm ui`. The browser keeps only the session.
      const { Code } = await call('POST /ui/links', isReadOnly ? { role: 'view' } : {}, { token })
      if (!(await redeem(Code)))
        throw new Error('The sign-in reached two managers. Let your proxy forward to only one.')
      // Nothing of an earlier user's data may stay in the page.
      location.reload()
    } catch (failure) {
      setProgress({ isBusy: false, error: messageOf(failure) })
    }
  }
  return html`
    <form class="sign-in card padded section" onSubmit=${submit}>
      <${TokenField} label="Token" autofocus value=${token} onValue=${setToken} />
      <${Checkbox} label="Only view, and change nothing" isOn=${isReadOnly} onValue=${setReadOnly} />
      <${ErrorBox} error=${error} />
      <button class="primary" aria-disabled=${isBusy}>${isBusy ? 'Signing in…' : 'Sign in'}</button>
    </form>`
}
