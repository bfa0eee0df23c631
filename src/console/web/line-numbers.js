// Shows line numbers beside each text area that has `data-line-numbers`. Its lines must not wrap.
"use strict";
(() => {
  for (const text of document.querySelectorAll("textarea[data-line-numbers]")) {
    if (!(text instanceof HTMLTextAreaElement)) continue;
    const editor = document.createElement("div"), numbers = document.createElement("div");
    editor.className = "numbered";
    numbers.className = "line-numbers";
    numbers.setAttribute("aria-hidden", "true");
    text.replaceWith(editor);
    editor.append(text, numbers);
    let shown = 0;
    const update = () => {
      const count = text.value.split("\n").length;
      if (count !== shown) {
        shown = count;
        numbers.textContent = Array.from({ length: count }, (_, index) => index + 1).join("\n");
        editor.style.setProperty("--digits", String(Math.max(2, String(count).length)));
      }
      numbers.scrollTop = text.scrollTop;
    };
    text.addEventListener("input", update);
    text.addEventListener("scroll", () => { numbers.scrollTop = text.scrollTop; });
    update();
  }
})();
