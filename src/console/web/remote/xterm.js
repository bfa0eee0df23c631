// Creates an xterm.js terminal that works under the console's content security policy.
import { importLibrary } from "./dom.js";

/** @typedef {import("@xterm/xterm").Terminal} Terminal */

const MAX_REPEAT_COUNT = 9999;

/**
 * xterm.js writes `style` elements and attributes, which the policy forbids. This redirects both to the CSS object
 * model, which only scripts can reach, so that injected markup still cannot carry styles.
 */
const redirectInlineStyles = () => {
  const createElement = document.createElement.bind(document);
  /** @param {string} tag @param {ElementCreationOptions} [options] */
  document.createElement = (tag, options) => {
    if (tag !== "style") return createElement(tag, options);
    const sheet = new CSSStyleSheet();
    document.adoptedStyleSheets = [...document.adoptedStyleSheets, sheet];
    return Object.defineProperty(createElement("template"), "textContent", { set: (rules) => sheet.replaceSync(rules) });
  };
  // Cells with 24-bit colours are spans with a `style` attribute.
  /** @param {string} name @param {string} value */
  HTMLSpanElement.prototype.setAttribute = function (name, value) {
    if (name === "style") this.style.cssText = value;
    else Element.prototype.setAttribute.call(this, name, value);
  };
};

/**
 * Ignores sequences that repeat an operation more often than any screen needs. xterm.js would loop up to two billion
 * times, which freezes the session and every playback of its recording.
 * @param {Terminal} terminal
 */
const limitRepeatCounts = (terminal) => {
  // Insert and delete lines, scroll up and down, tab forward and backward, and repeat a character.
  for (const final of "LMSTIZb") terminal.parser.registerCsiHandler({ final }, ([count]) => Number(count) > MAX_REPEAT_COUNT);
};

/** Opens a link that the device has printed. Its text may differ from its URL, so the user confirms the URL. @param {string} url */
const openLink = (url) => {
  if (/^https?:\/\//i.test(url) && confirm(`${tr("Open this link from the device?")}\n\n${url}`)) open(url, "_blank", "noopener,noreferrer");
};

/**
 * Opens the page's only terminal. The clipboard add-on is not loaded, so a device cannot access the clipboard.
 * @param {HTMLElement} parent @returns {Promise<Terminal>}
 */
export const openTerminal = async (parent) => {
  /** @type {[typeof import("@xterm/xterm"), typeof import("@xterm/addon-unicode11")]} */
  const [{ Terminal }, { Unicode11Addon }] = await Promise.all([
    importLibrary("xterm/lib/xterm.mjs"),
    importLibrary("addon-unicode11/lib/addon-unicode11.mjs"),
  ]);
  redirectInlineStyles();
  Terminal.strings.promptLabel = tr("Terminal input");
  Terminal.strings.tooMuchOutput = tr("There is too much output to announce. Move through the rows to read it.");
  const style = getComputedStyle(parent);
  const terminal = new Terminal({
    // Required for selecting the Unicode version.
    allowProposedApi: true,
    disableStdin: true,
    fontFamily: style.fontFamily,
    fontSize: parseFloat(style.fontSize),
    // Rows clip their content, and the underscore of DejaVu Sans Mono lies below the font's rounded height.
    lineHeight: 1.1,
    linkHandler: { activate: (_, url) => openLink(url), allowNonHttpProtocols: false },
    // Binary output would otherwise log an error for each invalid sequence.
    logLevel: "off",
    scrollback: 10000,
    theme: { background: style.backgroundColor, foreground: style.color, blue: "#5b9bea", red: "#f2615a", magenta: "#b583c0" },
  });
  terminal.loadAddon(new Unicode11Addon());
  terminal.unicode.activeVersion = "11";
  limitRepeatCounts(terminal);
  terminal.open(parent);
  return terminal;
};
