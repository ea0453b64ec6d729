/** Loads the style sheet of a library that only some screens need. */

/** @type {Map<string, Promise<unknown>>} */
const loaded = new Map()

/** @param {string} href */
export function loadStyleSheet(href) {
  const loading =
    loaded.get(href) ??
    new Promise((onload, reject) => {
      const onerror = () => {
        loaded.delete(href)
        reject(new Error(`cannot load ${href}`))
      }
      const link = Object.assign(document.createElement('link'), { href, onload, onerror })
      link.rel = 'stylesheet'
      // The library's style sheet is inserted first, so that the dashboard's own rules override it.
      document.head.prepend(link)
    })
  loaded.set(href, loading)
  return loading
}
