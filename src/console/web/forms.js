// Progressive enhancement of forms and lists: pickers, conditional fields, live previews and row selection. All listeners
// are delegated, so they also apply to dialogs and to content that live updates replace.
"use strict";
(() => {
  document.documentElement.classList.add("has-script");
  // The server shows times in this zone unless the user has chosen one.
  document.cookie = `elpis-zone=${Intl.DateTimeFormat().resolvedOptions().timeZone}; Path=/; Secure; SameSite=Lax; Max-Age=31536000`;

  // ---- Conditional fields ----
  const updateConditionalFields = () => {
    for (const section of document.querySelectorAll("[data-when]")) {
      const form = section.closest("form");
      if (!form || !(section instanceof HTMLElement)) continue;
      const value = String(new FormData(form).getAll(section.dataset.when ?? "").at(-1) ?? "");
      section.hidden = !(section.dataset.is ?? "").split("|").includes(value);
      // A half-filled time in a hidden section would block the form without a message.
      if (section.hidden) for (const input of section.querySelectorAll("input")) if (input.validity.badInput) input.value = "";
    }
  };
  addEventListener("change", updateConditionalFields);

  // The browser cannot report an invalid field in a closed section.
  addEventListener("invalid", (e) => { if (e.target instanceof Element) e.target.closest("details")?.setAttribute("open", ""); }, true);

  // A selection pauses live updates, so release a command once it is copied.
  addEventListener("copy", (e) => {
    const element = e.target instanceof Text ? e.target.parentElement : e.target;
    if (element instanceof Element && element.closest("code.command")) setTimeout(() => document.getSelection()?.removeAllRanges());
  });
  // Typing or pasting replaces the placeholder of a stored secret.
  addEventListener("click", (e) => {
    const input = e.target instanceof HTMLInputElement || e.target instanceof HTMLTextAreaElement ? e.target : null;
    if (input?.matches("[type=password], .masked") && input.value === input.defaultValue) input.select();
  });

  // ---- Live previews ----
  let previewTimer = 0;
  /** @type {AbortController | undefined} */
  let previewRequest;
  /** @param {HTMLFormElement} form */
  const updatePreview = async (form) => {
    const body = new URLSearchParams();
    for (const [name, value] of new FormData(form)) body.append(name, String(value));
    for (const secret of form.querySelectorAll("[type=password], .masked")) body.delete(secret.getAttribute("name") ?? "");
    body.set("order", "preview");
    previewRequest?.abort();
    const request = (previewRequest = new AbortController());
    /** @type {Document | undefined} */
    let page;
    try {
      // `form.action` would return a field named "action".
      const response = await fetch(form.getAttribute("action") ?? location.href, { method: "POST", body, signal: request.signal, redirect: "error" });
      page = new DOMParser().parseFromString(await response.text(), "text/html");
    } catch { if (request.signal.aborted) return; }
    for (const region of (form.closest("dialog") ?? document).querySelectorAll("[data-preview-region]")) {
      region.replaceChildren(...(page?.getElementById(region.id)?.childNodes ?? [tr("The preview is unavailable.")]));
    }
  };
  addEventListener("input", (e) => {
    const form = e.target instanceof Element && "form" in e.target ? e.target.form : null;
    if (!(form instanceof HTMLFormElement) || !form.matches("[data-live-preview]")) return;
    clearTimeout(previewTimer);
    previewTimer = setTimeout(() => updatePreview(form), 300);
  });

  // ---- Counts of what a selector matches ----
  /** @type {WeakMap<HTMLElement, string>} */
  const countedQueries = new WeakMap();
  /** @param {HTMLElement} count */
  const updateCount = async (count) => {
    const form = count.closest("form"), params = new URLSearchParams();
    for (const name of ["agents", "modules", "groups"]) {
      const field = form?.elements.namedItem(count.dataset[name] ?? "");
      if ((field instanceof HTMLInputElement || field instanceof HTMLSelectElement) && field.checkVisibility()) params.set(name, field.value);
    }
    const query = params.toString();
    if (countedQueries.get(count) === query) return;
    countedQueries.set(count, query);
    let result = { text: "", is_warning: false };
    try {
      const response = params.has("agents") ? await fetch(`/selection?${query}`, { redirect: "error" }) : undefined;
      if (response?.ok === false) throw new Error(String(response.status));
      result = (await response?.json()) ?? result;
    } catch { result = { text: tr("The matches cannot be counted."), is_warning: true }; }
    if (countedQueries.get(count) !== query) return;
    count.textContent = result.text;
    count.className = result.is_warning ? "note" : "muted small";
  };
  let countTimer = 0;
  for (const type of ["input", "focusin"]) addEventListener(type, (e) => {
    const count = e.target instanceof Element ? e.target.closest("form")?.querySelector("[data-selector-count]") : null;
    if (!(count instanceof HTMLElement)) return;
    clearTimeout(countTimer);
    countTimer = setTimeout(() => updateCount(count), 300);
  });

  // ---- Pickers, following the ARIA combobox pattern ----
  /** @typedef {{ value: string, label: string, detail: string }} Suggestion */
  const listbox = document.createElement("ul");
  listbox.id = "suggestions";
  listbox.setAttribute("role", "listbox");
  listbox.setAttribute("aria-label", tr("Suggestions"));
  /** @type {AbortController | undefined} */
  let suggestionRequest;

  /** @param {EventTarget | null} target */
  const asPicker = (target) => (target instanceof HTMLInputElement && target.dataset.picker ? target : null);
  /** Returns the completed entries of a list picker, and the text being typed. @param {HTMLInputElement} input */
  const splitEntries = (input) => {
    const end = input.closest("[data-multiple]") ? input.value.lastIndexOf(",") + 1 : 0;
    return { completed: end ? `${input.value.slice(0, end)} ` : "", typed: input.value.slice(end).trim() };
  };
  /** @param {HTMLInputElement} input */
  const closeSuggestions = (input) => {
    suggestionRequest?.abort();
    listbox.remove();
    input.setAttribute("aria-expanded", "false");
    input.removeAttribute("aria-controls");
    input.removeAttribute("aria-activedescendant");
  };
  /** @param {Suggestion} suggestion @param {number} index */
  const createOption = (suggestion, index) => {
    const option = document.createElement("li"), detail = document.createElement("small");
    option.id = `suggestion-${index}`;
    option.setAttribute("role", "option");
    option.dataset.value = suggestion.value;
    detail.textContent = suggestion.detail;
    option.append(suggestion.label, detail);
    return option;
  };
  /** @param {HTMLInputElement} input */
  const openSuggestions = async (input) => {
    // A pattern, a quoted name or a combination of tags needs no completion, and the list could cover the form's buttons.
    if (input.closest("[data-multiple]") && /[*"]|^not |tag:\S+ /.test(splitEntries(input).typed)) return closeSuggestions(input);
    suggestionRequest?.abort();
    const request = (suggestionRequest = new AbortController());
    const params = new URLSearchParams({ picker: input.dataset.picker ?? "", q: splitEntries(input).typed });
    if (input.closest("[data-patterns]")) params.set("quote", "true");
    /** @type {Suggestion[]} */
    let suggestions = [];
    let notice = tr("No matches");
    try {
      const response = await fetch(`/suggestions?${params}`, { signal: request.signal, redirect: "error" });
      if (!response.ok) throw new Error(String(response.status));
      suggestions = await response.json();
    } catch { notice = tr("Cannot load suggestions"); }
    if (request.signal.aborted) return;
    const placeholder = createOption({ value: "", label: notice, detail: "" }, 0);
    placeholder.setAttribute("aria-disabled", "true");
    listbox.replaceChildren(...(suggestions.length ? suggestions.map(createOption) : [placeholder]));
    input.after(listbox);
    input.removeAttribute("aria-activedescendant");
    input.setAttribute("aria-controls", listbox.id);
    input.setAttribute("aria-expanded", "true");
  };
  /** @param {HTMLInputElement} input @param {HTMLElement} option */
  const choose = (input, option) => {
    input.value = splitEntries(input).completed + (option.dataset.value ?? "");
    input.dispatchEvent(new Event("input", { bubbles: true }));
    input.dispatchEvent(new Event("change", { bubbles: true }));
    closeSuggestions(input);
    if (input.form?.matches("[data-submit-on-pick]")) input.form.requestSubmit();
  };
  const OPTION = "[role=option]:not([aria-disabled])";
  for (const type of ["input", "click"]) addEventListener(type, (e) => { const input = asPicker(e.target); if (input) openSuggestions(input); });
  addEventListener("focusout", (e) => { const input = asPicker(e.target); if (input) closeSuggestions(input); });
  // Keeps the focus in the input.
  listbox.addEventListener("mousedown", (e) => e.preventDefault());
  listbox.addEventListener("click", (e) => {
    const option = e.target instanceof Element ? e.target.closest(OPTION) : null, input = asPicker(listbox.previousElementSibling);
    if (input && option instanceof HTMLElement) choose(input, option);
  });
  addEventListener("keydown", (e) => {
    const input = asPicker(e.target);
    if (!input) return;
    const options = listbox.isConnected ? [...listbox.querySelectorAll(OPTION)] : [];
    const at = options.findIndex((option) => option.matches("[aria-selected]")), active = options[at];
    if (e.key === "ArrowDown" && !listbox.isConnected) openSuggestions(input);
    else if (e.key === "ArrowDown" || e.key === "ArrowUp") {
      const next = options.at(e.key === "ArrowDown" ? (at + 1) % options.length : Math.max(at, 0) - 1);
      active?.removeAttribute("aria-selected");
      next?.setAttribute("aria-selected", "true");
      next?.scrollIntoView({ block: "nearest" });
      if (next) input.setAttribute("aria-activedescendant", next.id);
    } else if (e.key === "Enter" && active instanceof HTMLElement) choose(input, active);
    else if (e.key === "Escape" && listbox.isConnected) closeSuggestions(input);
    else return;
    e.preventDefault();
  });

  // ---- Lists ----
  addEventListener("change", (e) => {
    const target = e.target;
    if (target instanceof HTMLSelectElement && target.form?.matches(".filters")) target.form.requestSubmit();
    if (!(target instanceof HTMLInputElement) || !target.closest(".mark")) return;
    const boxes = [...(target.closest("table")?.querySelectorAll("td.mark input") ?? [])].filter((box) => box instanceof HTMLInputElement);
    if (target.matches("[data-select-page]")) for (const box of boxes.filter((box) => !box.closest("tr")?.hidden)) box.checked = target.checked;
    const selected = boxes.filter((box) => box.checked).length, selectPage = target.closest("table")?.querySelector("[data-select-page]");
    if (selectPage instanceof HTMLInputElement) {
      const shown = boxes.filter((box) => !box.closest("tr")?.hidden);
      selectPage.checked = shown.every((box) => box.checked);
      selectPage.indeterminate = !selectPage.checked && shown.some((box) => box.checked);
    }
    // Deselecting a row must also withdraw it from "all matching".
    const allMatching = document.querySelector("#selection [name=all]");
    if (allMatching instanceof HTMLInputElement && !target.checked) allMatching.checked = false;
    document.querySelector("[data-selected-count]")?.replaceChildren(`${selected} `);
  });

  /** Prepares the forms in new content. */
  const enhance = () => {
    updateConditionalFields();
    for (const input of document.querySelectorAll("[data-picker]:not([role])")) {
      input.setAttribute("role", "combobox");
      input.setAttribute("aria-autocomplete", "list");
      input.setAttribute("aria-expanded", "false");
    }
  };
  new MutationObserver(enhance).observe(document.body, { childList: true, subtree: true });
  addEventListener("pageshow", enhance);
  enhance();
})();
