// The forms for logging in to a device: its prompts, and a private key.
import { create, describeError, find, part, sentence, showText } from "./dom.js";

const MAX_KEY_BYTES = 16 * 1024;

/** Shows or hides the login forms, which cover the screen. @param {boolean} isShown */
export const showLogin = (isShown) => {
  part("login").hidden = !isShown;
  part("screen").inert = isShown;
};

/** Shows a prompt's questions, and passes on the responses. @param {import("./connection.js").Prompt} prompt @param {(responses: string[]) => void} answer */
export const showPrompt = ({ message, questions }, answer) => {
  const fields = questions.map(({ label, is_secret }, index) => {
    const input = create("input", {
      id: `answer-${index}`, type: is_secret ? "password" : "text", autocapitalize: "off", spellcheck: false, maxLength: 1024,
    });
    // `new-password` stops the browser from filling in the console's own password.
    input.autocomplete = is_secret ? "new-password" : "off";
    const caption = create("label", { htmlFor: input.id }, label.replace(/:\s*$/, "") || tr("Response"));
    return { input, field: create("div", { className: "field" }, caption, input) };
  });
  showText("prompt-message", sentence(message.trim()));
  part("questions").replaceChildren(...fields.map(({ field }) => field));
  part("prompt").onsubmit = (event) => {
    event.preventDefault();
    const responses = fields.map(({ input }) => input.value);
    clearPrompt();
    answer(responses);
  };
  (fields[0]?.input ?? part("log-in")).focus();
};

/** Removes the questions, and with them anything that was typed. */
export const clearPrompt = () => part("questions").replaceChildren();

/** Unfolds the form for a private key. */
export const openKeyForm = () => {
  find("key-login", HTMLDetailsElement).open = true;
  part("key-file").focus();
};

/** Returns why a text cannot be a private key, or an empty string. @param {string} key */
const checkKey = (key) => {
  if (!key) return tr("Choose a key file, or paste the key.");
  if (key.length > MAX_KEY_BYTES) return tr("The key is larger than 16 KiB. Check that it is a private key.");
  if (/^(ssh-|ecdsa-|sk-)|^-+ ?BEGIN [A-Z0-9 ]*PUBLIC KEY/.test(key)) return tr("This is a public key. Use the private key, which is usually the file without .pub.");
  return "";
};

/** Connects the form for a private key, if the page has one. @param {(login: import("./connection.js").Login) => void} connect */
export const setUpKeyForm = (connect) => {
  const form = document.getElementById("key-form");
  if (!(form instanceof HTMLFormElement)) return;
  const picker = find("key-file", HTMLInputElement), text = find("key-text", HTMLTextAreaElement);
  picker.addEventListener("change", async () => {
    try {
      // One byte more than the limit is enough to refuse a larger file.
      const key = (await picker.files?.[0]?.slice(0, MAX_KEY_BYTES + 1).text()) ?? "";
      const error = checkKey(key);
      text.value = error ? "" : key;
      showText("key-error", error);
    } catch (error) {
      showText("key-error", sentence(tr("Cannot read the file: {why}", { why: describeError(error) })));
    }
  });
  form.addEventListener("submit", (event) => {
    event.preventDefault();
    const key = text.value.trim(), user = find("key-user", HTMLInputElement).value.trim(), error = checkKey(key);
    showText("key-error", error);
    if (error) return;
    picker.value = text.value = "";
    find("key-login", HTMLDetailsElement).open = false;
    connect({ private_key: `${key}\n`, ...(user ? { user } : {}) });
  });
};
