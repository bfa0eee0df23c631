// Helpers for the session and playback pages.

/**
 * Returns the element with an ID, which the page must contain.
 * @template {Element} T
 * @param {string} id @param {new () => T} type @returns {T}
 */
export const find = (id, type) => {
  const element = document.getElementById(id);
  if (element instanceof type) return element;
  throw new Error(`the page has no ${type.name} with the ID ${id}`);
};

/** @param {string} id */
export const part = (id) => find(id, HTMLElement);

/** Sets an element's text, and hides the element if the text is empty. @param {string} id @param {string} text */
export const showText = (id, text) => {
  part(id).textContent = text;
  part(id).hidden = !text;
};

/**
 * Creates an element. Strings become text, never markup.
 * @template {keyof HTMLElementTagNameMap} K
 * @param {K} tag @param {Record<string, string | number | boolean>} properties @param {...(Node | string)} children
 */
export const create = (tag, properties, ...children) => {
  const element = document.createElement(tag);
  Object.assign(element, properties);
  element.append(...children);
  return element;
};

/** @param {string} id @param {() => void} action */
export const onClick = (id, action) => part(id).addEventListener("click", action);

/** @param {unknown} error */
export const describeError = (error) => (error instanceof Error ? error.message : String(error));

/** Adds a capital letter and a full stop. Addresses and node names keep their case. @param {string} text */
export const sentence = (text) =>
  text.replace(/^\p{Ll}(?=\p{Ll}* )/u, (letter) => letter.toUpperCase()) + (/(^|[.!?:])$/.test(text) ? "" : ".");

/** Returns the message of an API error response. @param {Response} response @returns {Promise<string>} */
export const responseError = async (response) => {
  const fallback = tr("the console responded with status {status}", { status: response.status });
  return response.json().then((body) => (body.error ? localize(body.error) : fallback), () => fallback);
};

/** Loads a file of a third-party library. @param {string} path */
export const importLibrary = (path) => import(new URL(`lib/${path}`, import.meta.url).href);

/** Makes the page fill the visible area, and connects the Full screen button. */
export const setUpWindow = () => {
  // An on-screen keyboard covers part of the window without resizing it.
  visualViewport?.addEventListener("resize", () => {
    if (visualViewport?.scale === 1) document.body.style.height = `${visualViewport.height}px`;
  });
  part("full-screen").hidden = !document.fullscreenEnabled;
  onClick("full-screen", () => (document.fullscreenElement ? document.exitFullscreen() : part("remote").requestFullscreen()));
  document.addEventListener("fullscreenchange", () => {
    part("full-screen").textContent = document.fullscreenElement ? tr("Exit full screen") : tr("Full screen");
  });
};
