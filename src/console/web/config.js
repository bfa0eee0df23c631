// The Configuration file page: copies an uploaded file into the text field.
"use strict";
(() => {
  /** @param {ArrayBuffer} buffer */
  const decode = (buffer) => {
    const [first] = new Uint8Array(buffer);
    const encoding = first === 0xff ? "utf-16le" : first === 0xfe ? "utf-16be" : "utf-8";
    return new TextDecoder(encoding, { fatal: true }).decode(buffer);
  };

  addEventListener("change", async ({ target: input }) => {
    const text = document.getElementById("config-text");
    if (!(input instanceof HTMLInputElement) || input.id !== "config-upload" || !(text instanceof HTMLTextAreaElement)) return;
    const file = input.files?.[0];
    let error = "";
    if (file && file.size > Number(input.dataset.maxBytes)) {
      error = tr("The file is too large for this page. Use elpis config apply.");
    } else if (file) {
      try { text.value = decode(await file.arrayBuffer()); } catch { error = tr("The file cannot be read as text. Save it as UTF-8."); }
    }
    input.setCustomValidity(error);
    input.reportValidity();
    // The rejected file must not block the submission of pasted text.
    if (error) text.addEventListener("input", () => input.setCustomValidity(""), { once: true });
  });
})();
