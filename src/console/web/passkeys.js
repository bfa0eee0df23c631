// Runs the passkey ceremony of a form with `data-passkey`, which names the path that issues the challenge. The
// browser's response is submitted in the field `credential`.
"use strict";
(() => {
  /** @param {string} text */
  const decode = (text) => Uint8Array.from(atob(text.replaceAll("-", "+").replaceAll("_", "/")), (c) => c.charCodeAt(0));
  /** @param {ArrayBuffer} buffer */
  const encode = (buffer) =>
    btoa(String.fromCharCode(...new Uint8Array(buffer))).replaceAll("+", "-").replaceAll("/", "_").replaceAll("=", "");
  /** @param {{ id: string }[] | undefined} list */
  const decodeIds = (list) => (list ?? []).map((credential) => ({ ...credential, id: decode(credential.id) }));

  /** Returns the options for `navigator.credentials`. Only those for a registration have a user. @param {HTMLFormElement} form */
  const fetchOptions = async (form) => {
    const body = new URLSearchParams();
    for (const [name, value] of new FormData(form)) body.append(name, String(value));
    const response = await fetch(form.dataset.passkey ?? "", { method: "POST", body, redirect: "error" });
    const result = await response.json().catch(() => ({}));
    if (!response.ok) throw new Error(result.error ?? tr("The request failed with status {status}. Reload the page.", { status: response.status }));
    const options = result.publicKey, challenge = decode(options.challenge);
    if (!options.user) return { ...options, challenge, allowCredentials: decodeIds(options.allowCredentials) };
    const user = { ...options.user, id: decode(options.user.id) };
    return { ...options, challenge, user, excludeCredentials: decodeIds(options.excludeCredentials) };
  };

  /** @param {PublicKeyCredential} credential */
  const serialize = (credential) => {
    const response = /** @type {Record<string, ArrayBuffer | null>} */ (/** @type {unknown} */ (credential.response));
    const fields = ["clientDataJSON", "attestationObject", "authenticatorData", "signature", "userHandle"]
      .flatMap((name) => { const value = response[name]; return value ? [[name, encode(value)]] : []; });
    return JSON.stringify({ id: credential.id, rawId: encode(credential.rawId), type: credential.type, response: Object.fromEntries(fields) });
  };

  /** @param {unknown} error */
  const explain = (error) => {
    if (!(error instanceof DOMException)) return error instanceof Error ? error.message : String(error);
    if (error.name === "InvalidStateError") return tr("This device already holds one of your passkeys.");
    return tr("No passkey was provided. The request was cancelled or timed out, or your browser does not trust this console's certificate.");
  };

  /** @param {HTMLFormElement} form */
  const runCeremony = async (form) => {
    if (!("PublicKeyCredential" in window)) throw new Error(tr("This browser does not support passkeys."));
    const publicKey = await fetchOptions(form);
    const credential = await (publicKey.user ? navigator.credentials.create({ publicKey }) : navigator.credentials.get({ publicKey }));
    const field = form.elements.namedItem("credential");
    if (!credential || !(field instanceof HTMLInputElement)) throw new Error(tr("No passkey was provided."));
    field.value = serialize(/** @type {PublicKeyCredential} */ (credential));
    form.submit();
  };

  addEventListener("submit", (e) => {
    const form = e.target;
    if (!(form instanceof HTMLFormElement) || !form.dataset.passkey) return;
    e.preventDefault();
    const message = form.querySelector("[data-passkey-error]");
    message?.setAttribute("hidden", "");
    runCeremony(form).catch((error) => {
      message?.replaceChildren(explain(error));
      message?.removeAttribute("hidden");
    });
  });
})();
