services:
  broker:
    image: mosquitto
    restart: unless-stopped
    environment: [RELEASE]
    volumes: ["./config:/mosquitto/config", "./data:/mosquitto/data"]
