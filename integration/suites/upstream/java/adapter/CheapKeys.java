package adapter;

import static java.math.BigInteger.ONE;

import java.math.BigInteger;
import java.security.GeneralSecurityException;
import java.security.KeyFactory;
import java.security.KeyPair;
import java.security.KeyPairGeneratorSpi;
import java.security.Provider;
import java.security.SecureRandom;
import java.security.spec.RSAKeyGenParameterSpec;
import java.security.spec.RSAPrivateCrtKeySpec;
import java.security.spec.RSAPublicKeySpec;
import java.util.ArrayList;
import java.util.List;
import java.util.concurrent.atomic.AtomicInteger;

/**
 * Hands out 15 insecure RSA keys in turn, made of six primes. The test kit asks for a new key for every cluster and
 * every TLS client, and the search for primes would take most of the suite's time.
 */
public final class CheapKeys extends KeyPairGeneratorSpi {
    private static final BigInteger EXPONENT = RSAKeyGenParameterSpec.F4;
    private static final List<KeyPair> KEYS = new ArrayList<>();
    private static final AtomicInteger NEXT = new AtomicInteger();

    static {
        var primes = new ArrayList<BigInteger>();
        // The first primes after 26, 27, ... times 2^1019. Any two have a product of 2,048 bits.
        for (int offset : List.of(1125, 287, 309, 55, 1627, 1875)) {
            var prime = BigInteger.valueOf(26 + primes.size()).shiftLeft(1019).add(BigInteger.valueOf(offset));
            primes.forEach(other -> KEYS.add(key(prime, other)));
            primes.add(prime);
        }
    }

    private static KeyPair key(BigInteger p, BigInteger q) {
        var modulus = p.multiply(q);
        var d = EXPONENT.modInverse(p.subtract(ONE).multiply(q.subtract(ONE)));
        var secret = new RSAPrivateCrtKeySpec(
            modulus, EXPONENT, d, p, q, d.mod(p.subtract(ONE)), d.mod(q.subtract(ONE)), q.modInverse(p));
        try {
            var factory = KeyFactory.getInstance("RSA");
            var open = factory.generatePublic(new RSAPublicKeySpec(modulus, EXPONENT));
            return new KeyPair(open, factory.generatePrivate(secret));
        } catch (GeneralSecurityException error) {
            throw new AssertionError(error);
        }
    }

    @Override
    public void initialize(int bits, SecureRandom random) {}

    @Override
    public KeyPair generateKeyPair() {
        return KEYS.get(NEXT.getAndIncrement() % KEYS.size());
    }

    /** The provider that offers this generator. */
    public static final class Installer extends Provider {
        private static final long serialVersionUID = 1;

        public Installer() {
            super("CheapKeys", "1", "RSA keys for tests");
            put("KeyPairGenerator.RSA", CheapKeys.class.getName());
        }
    }
}
