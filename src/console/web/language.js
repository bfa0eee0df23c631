// Translates the text of all other scripts, including the modules in `remote`. It is the first in the bundle.
"use strict";
const { tr, trn, localize, dateLocale } = (() => {
  /** @typedef {Record<string, string | number>} Values */
  /**
   * A page in another language than English loads this before the bundle; see `ui/assets.rs`.
   * @type {{messages: Record<string, string[]>, plural_forms: number[]} | undefined}
   */
  const catalog = Reflect.get(window, "elpisCatalog");
  const { lang } = document.documentElement;

  /** A placeholder without a value remains. @param {string} message @param {Values} values */
  const fill = (message, values) =>
    message.replace(/([{}])\1|\{\+?(\w+)\}/g, (placeholder, brace, name) => brace ?? values[name] ?? placeholder);

  return {
    /** Translates a literal, and replaces each `{name}` in it. @param {string} text @param {Values} values */
    tr: (text, values = {}) => fill(catalog?.messages[text]?.[0] ?? text, values),
    /** Like `tr`, with a whole number as `{count}`. @param {number} count @param {string} one @param {string} other @param {Values} values */
    trn: (count, one, other, values = {}) => {
      const form = catalog?.plural_forms[count] ?? catalog?.plural_forms[100 + (count % 100)] ?? 0;
      return fill(catalog?.messages[one]?.[form] ?? (count === 1 ? one : other), { count, ...values });
    },
    /** Has the server translate an error of the API. If that fails, it stays English. @param {string} text @returns {Promise<string>} */
    localize: async (text) => {
      if (!catalog) return text;
      const request = fetch("/localize", { method: "POST", body: text, signal: AbortSignal.timeout(3000) });
      return request.then((response) => (response.ok ? response.json() : text)).catch(() => text);
    },
    /** The locale for `Intl`. English dates have the day first and a 24-hour clock, like the server's. */
    dateLocale: lang === "en" ? "en-GB" : lang,
  };
})();
