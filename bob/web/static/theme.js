// Runs before the first paint. Without a choice, the system's setting applies.
document.documentElement.dataset.theme = localStorage.theme ?? "";
