"""Orders a certificate with HTTP-01, through certbot's library."""

from __future__ import annotations

import ssl
from collections.abc import Iterator, Mapping
from contextlib import contextmanager, suppress
from datetime import datetime, timedelta
from ipaddress import AddressValueError, IPv4Address
from pathlib import Path
from tempfile import NamedTemporaryFile
from typing import Any

import requests
from acme import challenges, client, crypto_util, errors, messages
from cryptography.hazmat.primitives import serialization
from cryptography.hazmat.primitives.asymmetric import ec
from josepy.b64 import b64encode
from josepy.errors import Error as JoseError
from josepy.jwa import ES256
from josepy.jwk import JWK

from bob.acme.settings import Acme
from bob.errors import Permanent
from bob.provision.certificates import KeyPair

ANSWER_SECONDS, ORDER_SECONDS = 30, 180


def new_key() -> bytes:
    """Generate a P-256 key, in PEM."""
    return ec.generate_private_key(ec.SECP256R1()).private_bytes(
        serialization.Encoding.PEM, serialization.PrivateFormat.PKCS8, serialization.NoEncryption()
    )


def thumbprint(account_key: bytes) -> str:
    """Return the account key's thumbprint, the public second half of every challenge response."""
    return b64encode(JWK.load(account_key).thumbprint()).decode()


def order(wanted: Acme, account_key: bytes, proxies: Mapping[str, str]) -> KeyPair:
    """Get a certificate for a new key, agreeing to the CA's terms. Raises `Permanent`."""
    key = new_key()
    with _translated(wanted), NamedTemporaryFile("w") as roots:
        system = ssl.get_default_verify_paths().cafile
        roots.write(wanted.ca + (Path(system).read_text() if system else ""))
        roots.flush()
        verify: Any = roots.name  # the library passes it to requests
        jwk = JWK.load(account_key)
        network = client.ClientNetwork(
            jwk, alg=ES256, verify_ssl=verify, user_agent="Bob", timeout=ANSWER_SECONDS
        )
        with network.session:
            network.session.trust_env = False
            network.session.proxies.update(proxies)
            ca = client.ClientV2(client.ClientV2.get_directory(wanted.directory, network), network)
            _log_in(ca, wanted.email)
            opened = ca.new_order(_request(key, wanted.host))
            for challenge in _challenges(opened):
                ca.answer_challenge(challenge, challenge.chall.response(jwk))
            end = datetime.now() + timedelta(seconds=ORDER_SECONDS)  # noqa: DTZ005 - the library's
            return KeyPair(ca.poll_and_finalize(opened, end).fullchain_pem.encode(), key)


def _log_in(ca: client.ClientV2, email: str) -> None:
    account = messages.NewRegistration.from_data(email=email or None, terms_of_service_agreed=True)
    try:
        ca.new_account(account)
    except errors.ConflictError as known:
        ca.net.account = messages.RegistrationResource(
            body=messages.Registration(), uri=known.location
        )


def _request(key: bytes, host: str) -> bytes:
    with suppress(AddressValueError):
        return crypto_util.make_csr(key, ipaddrs=[IPv4Address(host)])
    return crypto_util.make_csr(key, [host])


def _challenges(opened: messages.OrderResource) -> Iterator[Any]:
    for authorization in opened.authorizations:
        if authorization.body.status != messages.STATUS_VALID:
            offered = authorization.body.challenges
            found = [each for each in offered if isinstance(each.chall, challenges.HTTP01)]
            if not found:
                raise Permanent("the CA offers no HTTP-01 challenge", cure="Use another CA.")
            yield found[0]


@contextmanager
def _translated(wanted: Acme) -> Iterator[None]:
    try:
        yield
    except errors.ValidationError as error:
        failed = (each for one in error.failed_authzrs for each in one.body.challenges)
        reason = next((each.error.detail for each in failed if each.error), "no reason given")
        raise Permanent(
            f"the CA could not validate {wanted.host}: {reason}",
            cure="The name must resolve to the VIP, and the CA must reach its port 80.",
        ) from None
    except requests.exceptions.SSLError:
        raise Permanent(
            f"the certificate of {wanted.directory} is not trusted",
            cure="Pass the CA's root with --ca.",
        ) from None
    except errors.IssuanceError as error:
        raise Permanent(f"the CA did not issue the certificate: {error.error}") from None
    except (errors.Error, JoseError, OSError, ValueError, KeyError) as error:
        raise Permanent(
            f"the order at {wanted.directory} failed: {str(error).strip() or type(error).__name__}",
            cure="Check the URL, and that the servers reach it. For a proxy: bob alert proxy URL",
        ) from None
