"""Headless Chromium."""

from __future__ import annotations

import base64
import hashlib
import shutil
import ssl
from pathlib import Path

from cryptography import x509
from cryptography.hazmat.primitives.serialization import Encoding, PublicFormat
from selenium import webdriver
from selenium.common.exceptions import (
    ElementClickInterceptedException,
    ElementNotInteractableException,
    StaleElementReferenceException,
    TimeoutException,
)
from selenium.webdriver.chrome.options import Options
from selenium.webdriver.chrome.service import Service
from selenium.webdriver.common.by import By
from selenium.webdriver.remote.webelement import WebElement
from selenium.webdriver.support import expected_conditions as until
from selenium.webdriver.support.wait import WebDriverWait

DEADLINE = 300.0  # seconds; a page takes a few on a slow machine
RELOADS = 5
NOT_YET = (
    ElementClickInterceptedException, ElementNotInteractableException,
    StaleElementReferenceException,
)  # fmt: skip
FLAGS = (
    "--headless", "--no-sandbox", "--disable-gpu", "--disable-quic", "--no-first-run",
    "--disable-background-networking", "--disable-component-update", "--disable-sync",
    "--window-size=1400,1000",
)  # fmt: skip


class Browser:
    """A headless Chromium with an empty profile that trusts the given servers' keys alone."""

    def __init__(self, profile: Path, trusted: list[str], *flags: str) -> None:
        options = Options()
        options.binary_location = str(shutil.which("chromium"))
        for flag in (*FLAGS, *flags, f"--user-data-dir={profile}"):
            options.add_argument(flag)
        options.add_argument(f"--ignore-certificate-errors-spki-list={','.join(trusted)}")
        options.set_capability("goog:loggingPrefs", {"browser": "SEVERE"})
        self.driver = webdriver.Chrome(options, Service("/usr/bin/chromedriver"))
        self.driver.set_page_load_timeout(DEADLINE)
        self._errors: list[dict] = []

    def errors(self) -> list[dict]:
        """Return all errors in the browser's log."""
        self._errors += self.driver.get_log("browser")
        return self._errors

    def open(self, url: str) -> None:
        """Load a page. Chromium drops queued requests when another sandbox adds an address."""
        known = len(self.errors())
        self.driver.get(url)
        for _ in range(RELOADS):
            if not any("ERR_NETWORK_CHANGED" in each["message"] for each in self.errors()[known:]):
                return
            known = len(self.errors())
            self.driver.refresh()

    def visible(self, how: str, what: str) -> WebElement:
        """The element, as soon as it can be seen."""
        return self._wait(until.visibility_of_element_located((how, what)), what)

    def click(self, how: str, what: str) -> None:
        """Click the element as soon as that is possible: a page may draw it anew at any moment."""

        def clicked(driver: webdriver.Chrome) -> bool:
            element = until.element_to_be_clickable((how, what))(driver)
            if element:
                element.click()
            return bool(element)

        self._wait(clicked, what)

    def fill(self, how: str, what: str, text: str) -> None:
        """Type into the element as soon as that is possible."""

        def filled(driver: webdriver.Chrome) -> bool:
            element = until.element_to_be_clickable((how, what))(driver)
            if element:
                element.clear()
                element.send_keys(text)
            return bool(element)

        self._wait(filled, what)

    def shows(self, *words: str) -> None:
        """Wait until the page shows all these words."""

        def all_there(driver: webdriver.Chrome) -> bool:
            text = driver.find_element(By.TAG_NAME, "body").text
            return all(word in text.split() for word in words)

        self._wait(all_there, " ".join(words))

    def tells(self, words: str) -> None:
        """Wait until the page has these words in a row."""
        body = (By.TAG_NAME, "body")
        self._wait(until.text_to_be_present_in_element(body, words), words)

    def _wait(self, condition, what: str):
        waiting = WebDriverWait(self.driver, DEADLINE, 0.1, ignored_exceptions=NOT_YET)
        try:
            return waiting.until(condition)
        except TimeoutException:
            text = self.driver.find_element(By.TAG_NAME, "body").text[-3000:]
            raise AssertionError(f"{what}: not on {self.driver.current_url}: {text!r}") from None


def spki(host: str, port: int) -> str:
    """SHA-256 of a server's public key in base64, as Chromium names keys to trust."""
    pem = ssl.get_server_certificate((host, port), timeout=30)
    key = x509.load_pem_x509_certificate(pem.encode()).public_key()
    content = key.public_bytes(Encoding.DER, PublicFormat.SubjectPublicKeyInfo)
    return base64.b64encode(hashlib.sha256(content).digest()).decode()
